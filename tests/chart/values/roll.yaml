# An edit of the bootstrap or the settings replaces the pods instead of causing a hot restart.
rollout:
  onConfigChange: roll
