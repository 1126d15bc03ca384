{{- if .Values.podDisruptionBudget.enabled }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "epochd.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "epochd.labels" . | nindent 4 }}
spec:
  {{- with .Values.podDisruptionBudget }}
  {{- if kindIs "invalid" .maxUnavailable }}
  minAvailable: {{ .minAvailable | default 1 }}
  {{- else }}
  maxUnavailable: {{ .maxUnavailable }}
  {{- end }}
  {{- end }}
  selector:
    matchLabels:
      {{- include "epochd.selectorLabels" . | nindent 6 }}
{{- end }}
