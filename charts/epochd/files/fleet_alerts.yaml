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
      - alert: EpochdEnvoyFleetUnjudged
        # verdict="none" means that the verdict window ended with too little traffic for a result.
        expr: sum by (namespace, fleet) (epochd_fleet_nodes{%FLEETS%,phase="moving",verdict="none"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'fleet {{ $labels.fleet }}: {{ $value }} changed nodes have no verdict'
          description: Nodes of EnvoyFleet {{ $labels.namespace }}/{{ $labels.fleet }} serve the change but have too little traffic for a verdict. The rollout waits, and stops when spec.deadline expires.
          runbook_url: '%RUNBOOK%#epochdenvoyfleetunjudged'
      - alert: EpochdEnvoyFleetDrifts
        expr: count by (namespace, fleet) (sum by (namespace, fleet, digest, version) (epochd_fleet_nodes{%FLEETS%,digest!=""})) > 1
        for: %DRIFT_FOR%
        labels: {severity: warning}
        annotations:
          summary: 'the nodes of fleet {{ $labels.fleet }} differ'
          description: For %DRIFT_FOR% the nodes of EnvoyFleet {{ $labels.namespace }}/{{ $labels.fleet }} have run {{ $value }} different combinations of bootstrap and Envoy version.
          runbook_url: '%RUNBOOK%#epochdenvoyfleetdrifts'
