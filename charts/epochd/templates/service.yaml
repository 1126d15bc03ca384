{{- with .Values.service }}
{{- if .enabled }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "epochd.fullname" $ }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- mergeOverwrite (deepCopy .labels) (include "epochd.labels" $ | fromYaml) | toYaml | nindent 4 }}
  {{- with .annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  selector:
    {{- include "epochd.selectorLabels" $ | nindent 4 }}
  {{- range $field, $value := omit . "enabled" "labels" "annotations" }}
  {{- if ne (toString $value) "" }}
  {{- dict $field $value | toYaml | nindent 2 }}
  {{- end }}
  {{- end }}
{{- end }}
{{- end }}
