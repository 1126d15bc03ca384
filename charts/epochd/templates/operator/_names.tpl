{{- define "epochd.operatorName" -}}
{{- printf "%s-operator" (include "epochd.fullname" . | trunc 54 | trimSuffix "-") -}}
{{- end }}

{{- /* Renders the name of the ConfigMap with the bootstrap that new pods start with. */ -}}
{{- define "epochd.approvedName" -}}
{{- printf "%s-approved" (include "epochd.fullname" . | trunc 54 | trimSuffix "-") -}}
{{- end }}

{{- /* Renders a digest of the values and the chart version. The workload and the EnvoyFleet both carry it. */ -}}
{{- define "epochd.revision" -}}
{{- include "epochd.deriveValues" . -}}
{{- list .Chart.Version .Chart.AppVersion .Values | toJson | sha256sum | trunc 16 -}}
{{- end }}

{{- /* The operator's labels. They must not match the selector of the Envoy pods. */ -}}
{{- define "epochd.operatorSelector" -}}
app.kubernetes.io/name: {{ include "epochd.name" . }}-operator
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- /* Renders the image repository of a slot. Takes {root, slot}. */ -}}
{{- define "epochd.slotRepository" -}}
{{- (include "epochd.slotImage" . | fromYaml).repository -}}
{{- end }}

{{/* CEL expression: two objects are equal except in the listed fields. Takes (list NEW OLD FIELDS). */}}
{{- define "epochd.celEqualExcept" -}}
{{- $new := printf "dyn(%s)" (index . 0) -}}
{{- $old := printf "dyn(%s)" (index . 1) -}}
{{- $except := toJson (index . 2) -}}
({{ $new }}.all(key, key in {{ $except }} || (key in {{ $old }} && {{ $new }}[key] == {{ $old }}[key])) && {{ $old }}.all(key, key in {{ $except }} || key in {{ $new }}))
{{- end }}

{{/*
 * CEL expression: IMAGE is a tag or digest of REPOSITORY, so "envoy:5000/x" does not match "envoy". Takes a list of
 * both.
 */}}
{{- define "epochd.celIsImageOf" -}}
({{ index . 0 }}.startsWith({{ index . 1 }}) && {{ index . 0 }}.substring(size({{ index . 1 }})).matches("^[:@][^/]+$"))
{{- end }}

{{/*
 * CEL expression: a request for a ConfigMap or Secret writes only data, with the operator's service account as the
 * owner. The type matters, because Kubernetes fills a token Secret with any account's token. Labels and annotations are
 * not checked, because mutating webhooks add their own.
 */}}
{{- define "epochd.celWritesOnlyState" -}}
dyn(object).all(key, key in ["apiVersion", "kind", "metadata", "data"] || (key == "type" && dyn(object)[key] == "Opaque")) &&
(!has(object.metadata.finalizers) || (oldObject != null && has(oldObject.metadata.finalizers) && object.metadata.finalizers == oldObject.metadata.finalizers)) &&
(!has(object.metadata.ownerReferences) || object.metadata.ownerReferences.all(one, one.kind == "ServiceAccount" && one.name == {{ include "epochd.operatorName" . | quote }}))
{{- end }}
