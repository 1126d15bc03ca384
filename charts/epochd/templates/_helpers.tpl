{{- define "epochd.name" -}}
{{- .Values.nameOverride | default .Chart.Name | trunc 63 | trimSuffix "-" -}}
{{- end }}

{{- define "epochd.fullname" -}}
{{- $name := include "epochd.name" . -}}
{{- $full := contains $name .Release.Name | ternary .Release.Name (printf "%s-%s" .Release.Name $name) -}}
{{- .Values.fullnameOverride | default $full | trunc 63 | trimSuffix "-" -}}
{{- end }}

{{- define "epochd.selectorLabels" -}}
app.kubernetes.io/name: {{ include "epochd.name" . }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "epochd.labels" -}}
{{ include "epochd.selectorLabels" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | trunc 63 | trimSuffix "-" }}
{{- end }}

{{- define "epochd.serviceAccountName" -}}
{{- $own := .Values.serviceAccount.create | ternary (include "epochd.fullname" .) "default" -}}
{{- .Values.serviceAccount.name | default $own -}}
{{- end }}

{{- define "epochd.bootstrapName" -}}
{{- .Values.envoy.existingConfigMap | default (printf "%s-bootstrap" (include "epochd.fullname" .)) -}}
{{- end }}

{{- define "epochd.settingsName" -}}
{{- printf "%s-settings" (include "epochd.fullname" .) -}}
{{- end }}

{{- /* Renders the name of the host directories. Each user has its own, because it could not open another's files. */ -}}
{{- define "epochd.hostDirName" -}}
{{- $uid := int (include "epochd.user" . | fromYaml).runAsUser -}}
{{ .Release.Namespace }}-{{ include "epochd.fullname" . }}{{ if ne $uid 65532 }}.{{ $uid }}{{ end }}
{{- end }}

{{- define "epochd.stateHostPath" -}}
{{- .Values.hotRestart.stateHostPath | default (printf "/run/epochd/%s" (include "epochd.hostDirName" .)) -}}
{{- end }}

{{- define "epochd.shmHostPath" -}}
{{- .Values.hotRestart.shmHostPath | default (printf "/dev/shm/epochd/%s" (include "epochd.hostDirName" .)) -}}
{{- end }}

{{- /* Renders an image reference, by digest if one is set. Takes {image, tag}. */ -}}
{{- define "epochd.imageRef" -}}
{{- if .image.digest -}}
{{ .image.repository }}@{{ .image.digest }}
{{- else -}}
{{ .image.repository }}:{{ .tag }}
{{- end -}}
{{- end }}

{{- define "epochd.ownImage" -}}
{{- include "epochd.imageRef" (dict "image" .Values.epochd.image "tag" (.Values.epochd.image.tag | default .Chart.AppVersion)) -}}
{{- end }}

{{- /* Renders the values that must be equal in two pods for one to hand over to the other. */ -}}
{{- define "epochd.identity" -}}
{{- $ids := include "epochd.user" . | fromYaml -}}
{{- $user := printf "%d:%d" (int $ids.runAsUser) (int $ids.runAsGroup) -}}
{{- printf "base-id=%d user=%s state=%s shm=%s" (int .Values.settings.base_id) $user (include "epochd.stateHostPath" .) (include "epochd.shmHostPath" .) -}}
{{- end }}

{{- /* Converts a duration such as 1m30s to milliseconds. */ -}}
{{- define "epochd.ms" -}}
{{- $ms := 0 -}}
{{- range regexFindAll "[0-9]+(\\.[0-9]+)?(ms|s|m|h)" (toString .) -1 -}}
{{- $unit := regexFind "[a-z]+" . -}}
{{- $ms = addf $ms (mulf (float64 (trimSuffix $unit .)) (get (dict "ms" 1 "s" 1000 "m" 60000 "h" 3600000) $unit)) -}}
{{- end -}}
{{- int64 $ms -}}
{{- end }}

{{- /* Renders the runAsUser, runAsGroup and runAsNonRoot that apply to Envoy's container. */ -}}
{{- define "epochd.user" -}}
{{- range $field := list "runAsUser" "runAsGroup" "runAsNonRoot" }}
{{ $field }}: {{ dig $field (get $.Values.podSecurityContext $field) $.Values.securityContext | toJson }}
{{- end }}
{{- end }}

{{- /* Renders the relabelings that copy a pod's selector labels to its metrics, where the alerts select by them. */ -}}
{{- define "epochd.selectorRelabelings" -}}
- {action: replace, sourceLabels: [__meta_kubernetes_pod_label_app_kubernetes_io_name], targetLabel: app_kubernetes_io_name}
- {action: replace, sourceLabels: [__meta_kubernetes_pod_label_app_kubernetes_io_instance], targetLabel: app_kubernetes_io_instance}
{{- end }}

{{- /* Renders the label matchers for the metrics of some pods. Takes {root, pods}: the template of their selector. */ -}}
{{- define "epochd.seriesSelector" -}}
{{- $own := printf "namespace=%q" .root.Release.Namespace -}}
{{- range $label, $value := include .pods .root | fromYaml -}}
{{- $own = printf "%s,%s=%q" $own (regexReplaceAll "[./]" $label "_") $value -}}
{{- end -}}
{{- .root.Values.metrics.prometheusRule.selector | default $own -}}
{{- end }}
