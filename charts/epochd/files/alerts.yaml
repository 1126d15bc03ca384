groups:
  - name: epochd %RELEASE%
    rules:
      - alert: EpochdNotReady
        # Use max, because in a pod with two slots only the serving one reports ready.
        expr: max by (namespace, pod, service) (epochd_ready{%SELECTOR%}) == 0
        for: %NOT_READY_FOR%
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.pod }}: {{ $labels.service }} is not ready'
          description: epochd in {{ $labels.namespace }}/{{ $labels.pod }} has reported for %NOT_READY_FOR% that no epoch accepts new connections, or that it cannot write its ready marker. The pod gets no traffic from Services.
          runbook_url: '%RUNBOOK%#epochdnotready'
      - alert: EpochdMetricsMissing
        expr: absent(epochd_ready{%SELECTOR%})
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'Prometheus receives no epochd metrics from %RELEASE%'
          description: No pod of %RELEASE% has been scraped for 15 minutes. The Envoys may be healthy, but none of the other epochd alerts can fire.
          runbook_url: '%RUNBOOK%#epochdmetricsmissing'
      - alert: EpochdStandbyUnable
        expr: epochd_standby_able{%SELECTOR%} == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.pod }}: the standby slot cannot take over {{ $labels.service }}'
          description: The standby slot's Envoy in {{ $labels.namespace }}/{{ $labels.pod }} cannot run, or cannot take over from the serving Envoy. If the serving Envoy dies, there may be no replacement.
          runbook_url: '%RUNBOOK%#epochdstandbyunable'
      - alert: EpochdHandoffsFailing
        expr: sum by (namespace, pod, service) (increase(epochd_handoffs_total{%SELECTOR%,result="failed"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.pod }}: a hot restart of {{ $labels.service }} failed'
          description: A handoff failed in {{ $labels.namespace }}/{{ $labels.pod }} in the last 15 minutes. The previous epoch keeps serving.
          runbook_url: '%RUNBOOK%#epochdhandoffsfailing'
      - alert: EpochdChangeRefused
        # Not for `pending`, which is normal during a gated rollout.
        expr: max by (namespace, pod, service) (epochd_sync_state{%SELECTOR%,state=~"refused|rolled_back"}) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.pod }}: a change to {{ $labels.service }} was refused or rolled back'
          description: A bootstrap, binary or Envoy flag was refused or rolled back. {{ $labels.namespace }}/{{ $labels.pod }} keeps serving without the change, but a replacement pod may start with it, or fail to.
          runbook_url: '%RUNBOOK%#epochdchangerefused'
      - alert: EpochdFailedChangeServing
        # An automatic rollback takes seconds.
        expr: max by (namespace, pod, service) (epochd_sync_state{%SELECTOR%,state="failing"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.pod }}: {{ $labels.service }} serves a change that has failed its probation'
          description: A change in {{ $labels.namespace }}/{{ $labels.pod }} has failed its probation, and was not rolled back. Clients may be getting errors.
          runbook_url: '%RUNBOOK%#epochdfailedchangeserving'
      - alert: EpochdEpochHung
        expr: sum by (namespace, pod, service) (increase(epochd_epoch_hangs_total{%SELECTOR%}[10m])) > 0
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.pod }}: the Envoy of {{ $labels.service }} is hung'
          description: In the last 10 minutes the serving Envoy in {{ $labels.namespace }}/{{ $labels.pod }} was stopped, or accepted no connections on a listener. Requests were stalled, and the pod was not Ready meanwhile.
          runbook_url: '%RUNBOOK%#epochdepochhung'
      - alert: EpochdEpochStalled
        expr: epochd_epoch_stalled{%SELECTOR%} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.pod }}: the Envoy of {{ $labels.service }} leaves connections waiting'
          description: An accept queue of the serving Envoy in {{ $labels.namespace }}/{{ $labels.pod }} has not shrunk for 2 minutes. A worker is blocked, or the overload manager has stopped accepting.
          runbook_url: '%RUNBOOK%#epochdepochstalled'
      - alert: EpochdAdminSilent
        expr: epochd_admin_silent{%SELECTOR%} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.pod }}: the admin of {{ $labels.service }} does not respond'
          description: The main thread of the serving Envoy in {{ $labels.namespace }}/{{ $labels.pod }} has not responded for 2 minutes. Its workers may still serve, but hot restarts and xDS updates wait.
          runbook_url: '%RUNBOOK%#epochdadminsilent'
      - alert: EpochdMarkerFailing
        expr: sum by (namespace, pod, service) (increase(epochd_marker_failures_total{%SELECTOR%}[10m])) > 0
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.pod }}: the ready marker cannot be written'
          description: epochd in {{ $labels.namespace }}/{{ $labels.pod }} could not write the marker that kubelet's probe reads. Requests are still served, but the pod becomes not Ready once the marker is too old.
          runbook_url: '%RUNBOOK%#epochdmarkerfailing'
      - alert: EpochdSegmentRepairFailing
        expr: sum by (namespace, pod, service) (increase(epochd_segment_repairs_total{%SELECTOR%,result="failed"}[1h])) > 0
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.pod }}: shared memory could not be repaired, {{ $labels.service }} cannot hot restart'
          description: After a new Envoy failed to start, epochd in {{ $labels.namespace }}/{{ $labels.pod }} could not clear the INITIALIZING flag in Envoy's shared memory. The current epoch keeps serving, but the next one may fail to start.
          runbook_url: '%RUNBOOK%#epochdsegmentrepairfailing'
      - alert: EpochdServiceGap
        expr: sum by (namespace, pod, service) (increase(epochd_service_gap_seconds_count{%SELECTOR%}[15m])) > 0
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.pod }}: no Envoy accepted connections to {{ $labels.service }}'
          description: In the last 15 minutes there was a period in which no Envoy accepted connections in {{ $labels.namespace }}/{{ $labels.pod }}. The serving Envoy died and has been replaced.
          runbook_url: '%RUNBOOK%#epochdservicegap'
      - alert: EpochdEnvoyDied
        expr: sum by (namespace, pod, service, answer) (increase(epochd_newest_deaths_total{%SELECTOR%}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.pod }}: the serving Envoy of {{ $labels.service }} died'
          description: In the last 15 minutes the serving Envoy in {{ $labels.namespace }}/{{ $labels.pod }} exited unexpectedly. epochd's recovery action was {{ $labels.answer }}.
          runbook_url: '%RUNBOOK%#epochdenvoydied'
      - alert: EpochdRestarted
        # With `on_crash: exit`, epochd exits when its Envoy dies and its counters are lost, so only the restart is
        # visible.
        expr: changes(process_start_time_seconds{%SELECTOR%}[15m]) > %STARTS%
        labels: {severity: critical}
        annotations:
          summary: '{{ $labels.pod }}: the container crashed and was restarted'
          description: epochd in {{ $labels.namespace }}/{{ $labels.pod }} has restarted more than %STARTS% times within 15 minutes, in the same pod. It exits when its Envoy dies (see on_crash) or when it is killed.
          runbook_url: '%RUNBOOK%#epochdrestarted'
