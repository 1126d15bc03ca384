{{- define "epochd.operatorName" -}}
{{- printf "%s-operator" (include "epochd.fullname" . | trunc 54 | trimSuffix "-") -}}
{{- end }}

{{- /* Holds the bootstrap that new pods start with. */ -}}
{{- define "epochd.admittedName" -}}
{{- printf "%s-admitted" (include "epochd.fullname" . | trunc 54 | trimSuffix "-") -}}
{{- end }}

{{- /* Other than the pods of Envoy: their selector must not find the operator's. */ -}}
{{- define "epochd.operatorSelector" -}}
app.kubernetes.io/name: {{ include "epochd.name" . }}-operator
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- /* The series of this release's operators. */ -}}
{{- define "epochd.fleetSelector" -}}
{{- $own := printf "namespace=\"%s\",pod=~\"%s.*\"" .Release.Namespace (include "epochd.operatorName" . | trunc 58) -}}
{{- .Values.metrics.prometheusRule.selector | default $own -}}
{{- end }}

{{- /* Takes {root, slot}: what images of a slot begin with. */ -}}
{{- define "epochd.slotRepository" -}}
{{- (include "epochd.slotImage" . | fromYaml).repository -}}
{{- end }}

{{/* CEL: two objects are equal in all fields but the listed ones. Takes (list NEW OLD FIELDS). */}}
{{- define "epochd.celEqualExcept" -}}
{{- $new := printf "dyn(%s)" (index . 0) -}}
{{- $old := printf "dyn(%s)" (index . 1) -}}
{{- $except := toJson (index . 2) -}}
({{ $new }}.all(key, key in {{ $except }} || (key in {{ $old }} && {{ $new }}[key] == {{ $old }}[key])) && {{ $old }}.all(key, key in {{ $except }} || key in {{ $new }}))
{{- end }}

{{/* CEL: an image is a tag or digest of a repository. "envoy:5000/x" is not one of "envoy". Takes (list IMAGE REPOSITORY). */}}
{{- define "epochd.celIsImageOf" -}}
({{ index . 0 }}.startsWith({{ index . 1 }}) && {{ index . 0 }}.substring(size({{ index . 1 }})).matches("^[:@][^/]+$"))
{{- end }}
