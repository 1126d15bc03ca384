{{- if and .Values.operator.enabled .Values.operator.crd }}
{{ .Files.Get "files/envoyfleet.yaml" | replace "metadata:\n" "metadata:\n  # Keep the CRD, and with it all EnvoyFleets, when the release is uninstalled.\n  annotations: {helm.sh/resource-policy: keep}\n" }}
{{- end }}
