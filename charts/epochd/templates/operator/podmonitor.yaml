{{- if and .Values.operator.enabled .Values.metrics.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "epochd.operatorName" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "epochd.operatorSelector" . | nindent 4 }}
    {{- with .Values.metrics.podMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "epochd.operatorSelector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      path: /metrics
      interval: {{ .Values.metrics.podMonitor.interval }}
      relabelings:
        {{- include "epochd.selectorRelabelings" . | nindent 8 }}
{{- end }}
