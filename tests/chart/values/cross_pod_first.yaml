# The first rollout with crossPod, which must run without surge.
hostNetwork: true
hotRestart:
  crossPod: true
