{{- /* Renders the name of a hook's resources, in at most 63 characters. Takes {root, suffix}. */ -}}
{{- define "epochd.hookName" -}}
{{- $name := include "epochd.fullname" .root -}}
{{- $room := sub 62 (len .suffix) | int -}}
{{- if gt (len $name) $room -}}
{{- $name = print (trunc (sub $room 6 | int) $name) (sha256sum $name | trunc 6) -}}
{{- end -}}
{{- printf "%s-%s" $name .suffix -}}
{{- end }}

{{- /*
 * Renders the name, namespace and labels of a hook's resource. The labels match neither the workload's selector, and so
 * its NetworkPolicy, nor `-l app.kubernetes.io/instance=RELEASE`. Takes {root, suffix}.
 */ -}}
{{- define "epochd.hookMetadata" -}}
name: {{ include "epochd.hookName" . }}
namespace: {{ .root.Release.Namespace }}
labels:
  app.kubernetes.io/name: {{ include "epochd.name" .root | trunc 54 | trimSuffix "-" }}-{{ .suffix }}
  app.kubernetes.io/part-of: {{ .root.Release.Name }}
{{- end }}

{{- /*
 * Renders the pod settings that the hooks share. They run on the same nodes as Envoy, but without its pod affinities,
 * which could keep them from being scheduled.
 */ -}}
{{- define "epochd.hookPodSpec" -}}
restartPolicy: Never
securityContext:
  {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- range $field := list "imagePullSecrets" "nodeSelector" "tolerations" }}
{{- with get $.Values $field }}
{{ $field }}:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
{{- with .Values.affinity.nodeAffinity }}
affinity:
  nodeAffinity:
    {{- toYaml . | nindent 4 }}
{{- end }}
{{- end }}

{{- /* Renders the container settings that the hooks share. Takes {root, resources}. */ -}}
{{- define "epochd.hookContainer" -}}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  {{- toYaml .root.Values.securityContext | nindent 2 }}
{{- with .resources }}
resources:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
