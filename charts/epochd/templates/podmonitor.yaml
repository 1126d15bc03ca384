{{- include "epochd.deriveValues" . -}}
{{- if .Values.metrics.podMonitor.enabled }}
{{- $metrics := .Values.metrics }}
{{- $hot := .Values.hotRestart }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "epochd.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "epochd.labels" . | nindent 4 }}
    {{- with $metrics.podMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "epochd.selectorLabels" . | nindent 6 }}
  podMetricsEndpoints:
    {{- range $isEnvoy := $metrics.podMonitor.envoy.enabled | ternary (list false true) (list false) }}
    - path: {{ $isEnvoy | ternary "/v1/services/envoy/envoy/metrics" "/metrics" }}
      scheme: {{ $metrics.scheme }}
      interval: {{ $metrics.podMonitor.interval }}
      {{- if eq $metrics.scheme "https" }}
      authorization:
        type: Bearer
        credentials:
          name: {{ $metrics.podMonitor.authorization.secretName }}
          key: {{ $metrics.podMonitor.authorization.key | quote }}
      {{- with $metrics.podMonitor.tlsConfig }}
      tlsConfig:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- end }}
      # The pod declares no port, because a surge pod would stay Pending, so these rules build the scrape address.
      # Prometheus discovers one target per container and port. Only Envoy containers are kept, and duplicates merge.
      relabelings:
        - {action: keep, sourceLabels: [__meta_kubernetes_pod_container_name], regex: '{{ $hot.slots | ternary "envoy-[ab]" "envoy" }}'}
        - {action: drop, sourceLabels: [__meta_kubernetes_pod_phase], regex: (Failed|Succeeded)}
        {{- range $slot := $hot.slots | ternary (list "a" "b") (list "") }}
        {{- $container := include "epochd.containerName" $slot }}
        {{- $port := include "epochd.metricsPort" (dict "root" $ "slot" $slot) }}
        - {action: replace, sourceLabels: [__meta_kubernetes_pod_container_name, __meta_kubernetes_pod_ip], regex: '{{ $container }};([^:]+)', targetLabel: __address__, replacement: '$1:{{ $port }}'}
        - {action: replace, sourceLabels: [__meta_kubernetes_pod_container_name, __meta_kubernetes_pod_ip], regex: '{{ $container }};(.*:.*)', targetLabel: __address__, replacement: '[$1]:{{ $port }}'}
        {{- end }}
        - {action: replace, sourceLabels: [__meta_kubernetes_pod_node_name], targetLabel: node}
        {{- include "epochd.selectorRelabelings" $ | nindent 8 }}
      {{- if $isEnvoy }}
        # Both targets have the same address, so they need different jobs.
        - {action: replace, targetLabel: job, replacement: {{ $.Release.Namespace }}/{{ include "epochd.fullname" $ }}/envoy}
      {{- with $metrics.podMonitor.envoy.metricRelabelings }}
      metricRelabelings:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- end }}
    {{- end }}
{{- end }}
