{{- /* Renders epochd.yaml with the settings that can change at runtime. _args.tpl passes static settings as flags. */ -}}
{{- define "epochd.settingsFile" -}}
{{- $places := .Files.Get "files/settings.json" | fromJson -}}
{{- /* ConfigMap mounts are read-only, so a change made through the API lasts only until the file is reloaded. */ -}}
{{- $sections := dict "service" dict "api" (dict "persist" false) "log" dict -}}
{{- with include "epochd.parentShutdownTime" . -}}
{{- $_ := set $sections.service "parent_shutdown_time" . -}}
{{- end -}}
{{- /* A Service sends new connections to a terminating pod until every node has received the change. */ -}}
{{- $spareMs := sub (mul 1000 (sub .Values.terminationGracePeriodSeconds 5)) (include "epochd.ms" .Values.settings.drain_time) -}}
{{- if and .Values.service.enabled (not .Values.hostNetwork) (gt $spareMs 5000) -}}
{{- $_ := set $sections.service "pre_drain_delay" "5s" -}}
{{- end -}}
{{- range $name, $value := .Values.settings -}}
{{- with get $places $name -}}
{{- if not (kindIs "invalid" $value) -}}
{{- $_ := set (get $sections .section) .key $value -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- $file := dict "services" (dict "envoy" $sections.service) "api" $sections.api -}}
{{- with $sections.log -}}
{{- $_ := set $file "log" . -}}
{{- end -}}
{{- toYaml $file -}}
{{- end }}

{{- /*
 * Renders parent_shutdown_time, or nothing for epochd's default. A surge rollout waits for the drain on every node, so
 * the default is short. It depends on crossPod, so that enabling surge changes nothing in the pods.
 */ -}}
{{- define "epochd.parentShutdownTime" -}}
{{- if .Values.settings.parent_shutdown_time -}}
{{- .Values.settings.parent_shutdown_time -}}
{{- else if .Values.hotRestart.crossPod -}}
{{- printf "%ds" (add 5 (div (int (include "epochd.ms" .Values.settings.drain_time)) 1000)) -}}
{{- end -}}
{{- end }}
