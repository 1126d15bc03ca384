{{- if .Values.operator.enabled }}
# The operator stores the last bootstrap that all pods reached here, so that a new pod is never the first to load a
# change. Helm does not manage the data.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "epochd.approvedName" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "epochd.operatorSelector" . | nindent 4 }}
{{- end }}
