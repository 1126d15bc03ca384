{{- /* Renders epochd.yaml with the settings that can change at runtime. _args.tpl passes static settings as flags. */ -}}
{{- define "epochd.settingsFile" -}}
{{- $places := .Files.Get "files/settings.json" | fromJson -}}
{{- /* ConfigMap mounts are read-only, so a change made through the API lasts only until the file is reloaded. */ -}}
{{- $sections := dict "service" dict "api" (dict "persist" false) "log" dict -}}
{{- /* A rollback to the other slot must wait for that slot's old epoch to exit, so let it exit as soon as it is idle. */ -}}
{{- if .Values.hotRestart.slots -}}
{{- $_ := set $sections.service "drain" "until_empty" -}}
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
