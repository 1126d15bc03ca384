  - name: epochd fleets %RELEASE%
    rules:
      - alert: EpochdEnvoyFleetStopped
        expr: max by (namespace, fleet) (epochd_fleet_phase{%FLEETS%,phase="Stopped"}) == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'the rollout of fleet {{ $labels.fleet }} stopped because a node failed'
          description: A node of EnvoyFleet {{ $labels.namespace }}/{{ $labels.fleet }} failed to apply a change and is rolled back. No further nodes get the change.
          runbook_url: '%RUNBOOK%#epochdenvoyfleetstopped'
      - alert: EpochdEnvoyFleetProbationUnknown
        # Only nodes in the middle of a rollout count: the probation after the start of a quiet node is unknown too.
        expr: sum by (namespace, fleet) (epochd_fleet_nodes{%FLEETS%,phase="moving",probation="unknown"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'fleet {{ $labels.fleet }}: the probation of {{ $value }} changed nodes has no result'
          description: Nodes of EnvoyFleet {{ $labels.namespace }}/{{ $labels.fleet }} serve the change, but its probation could not measure whether clients get errors. The rollout waits, and stops when spec.deadline expires.
          runbook_url: '%RUNBOOK%#epochdenvoyfleetprobationunknown'
      - alert: EpochdEnvoyFleetDrifts
        expr: count by (namespace, fleet) (sum by (namespace, fleet, digest, version) (epochd_fleet_nodes{%FLEETS%,digest!=""})) > 1
        for: %DRIFT_FOR%
        labels: {severity: warning}
        annotations:
          summary: 'the nodes of fleet {{ $labels.fleet }} differ'
          description: For %DRIFT_FOR% the nodes of EnvoyFleet {{ $labels.namespace }}/{{ $labels.fleet }} have run {{ $value }} different combinations of bootstrap and Envoy version.
          runbook_url: '%RUNBOOK%#epochdenvoyfleetdrifts'
