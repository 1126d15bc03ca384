{{- /*
 * Fails if the validation hook needs a Secret or ConfigMap that does not exist. Renders nothing. Without a cluster, as in
 * `helm template`, it checks nothing, and the hook fails at validation.timeout instead.
 */ -}}
{{- define "epochd.checkHookInputs" -}}
{{- $secrets := list -}}
{{- $configMaps := list (dict "name" .Values.envoy.existingConfigMap) -}}
{{- range include "epochd.userVolumes" . | fromYamlArray -}}
{{- range prepend ((.projected).sources | default list) . -}}
{{- $secrets = append $secrets .secret -}}
{{- $configMaps = append $configMaps .configMap -}}
{{- end -}}
{{- end -}}
{{- range .Values.extraEnv -}}
{{- $secrets = append $secrets (.valueFrom).secretKeyRef -}}
{{- $configMaps = append $configMaps (.valueFrom).configMapKeyRef -}}
{{- end -}}
{{- /* Every namespace has this ConfigMap. */ -}}
{{- if lookup "v1" "ConfigMap" .Release.Namespace "kube-root-ca.crt" -}}
{{- range $kind, $references := dict "Secret" $secrets "ConfigMap" $configMaps -}}
{{- range compact $references -}}
{{- $name := .secretName | default .name -}}
{{- if and $name (not .optional) (not (lookup "v1" $kind $.Release.Namespace $name)) -}}
{{- fail (printf "the validation hook cannot run, because %s %s does not exist yet. Create it first, or set validation.enabled=false for this upgrade" $kind $name) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end }}
