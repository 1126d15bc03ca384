{{- include "epochd.deriveValues" . -}}
{{- if .Values.metrics.prometheusRule.enabled }}
{{- $rule := .Values.metrics.prometheusRule }}
{{- /*
 * Allow one change of the process start time where it is normal. With crossPod, a new pod's target first shows the old
 * pod's epochd. With slots, a slot restarts when it gets a new image.
 */}}
{{- $starts := or .Values.hotRestart.crossPod .Values.hotRestart.slots | ternary "1" "0" }}
{{- $alerts := .Files.Get "files/alerts.yaml" }}
{{- if .Values.operator.enabled }}
{{- $alerts = print $alerts (.Files.Get "files/fleet_alerts.yaml") }}
{{- $alerts = $alerts | replace "%FLEETS%" (include "epochd.seriesSelector" (dict "root" . "pods" "epochd.operatorSelector")) | replace "%DRIFT_FOR%" $rule.driftFor }}
{{- end }}
{{- $alerts = $alerts | replace "%SELECTOR%" (include "epochd.seriesSelector" (dict "root" . "pods" "epochd.selectorLabels")) | replace "%RUNBOOK%" $rule.runbookUrl }}
{{- $alerts = $alerts | replace "%NOT_READY_FOR%" $rule.notReadyFor | replace "%STARTS%" $starts }}
{{- $alerts = $alerts | replace "%RELEASE%" (printf "%s/%s" .Release.Namespace (include "epochd.fullname" .)) }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "epochd.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "epochd.labels" . | nindent 4 }}
    {{- with $rule.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- $alerts | nindent 2 }}
{{- end }}
