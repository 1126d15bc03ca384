{{- include "epochd.deriveValues" . -}}
{{- if ne (toString .Values.validation.enabled) "false" }}
{{- $hook := dict "root" . "suffix" "validate" }}
{{- $name := include "epochd.hookName" $hook }}
{{- $hot := .Values.hotRestart }}
{{- $own := .Values.validation }}
{{- $events := empty $own.enabled | ternary "pre-upgrade" "pre-install,pre-upgrade" }}
{{- $metadata := include "epochd.hookMetadata" $hook | fromYaml }}
{{- /* A ResourceQuota may require both. Envoy's own requests might not fit on a node a second time. */}}
{{- $limits := pick ((.Values.resources).limits | default dict) "cpu" "memory" }}
{{- $resources := $own.resources | default (dict "requests" (dict "cpu" "10m" "memory" "64Mi") "limits" $limits) }}
{{- if or .Release.IsUpgrade $own.enabled }}
{{- include "epochd.checkHookInputs" . }}
{{- end }}
# The release's own ConfigMaps still have the old content while the hook runs.
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "epochd.hookMetadata" $hook | nindent 2 }}
  annotations:
    helm.sh/hook: {{ $events }}
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
data:
  settings: |
    {{- include "epochd.settingsFile" . | nindent 4 }}
  {{- if not .Values.envoy.existingConfigMap }}
  bootstrap: |
    {{- .Values.envoy.bootstrap | nindent 4 }}
  {{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  # If the pod cannot start, there is no log, and this name is all that Helm, Flux and Argo CD report.
  name: {{ include "epochd.hookName" (dict "root" . "suffix" "skip-with-validation-enabled-false") }}
  {{- omit $metadata "name" | toYaml | nindent 2 }}
  annotations:
    helm.sh/hook: {{ $events }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 0
  # Unlike a pod's deadline, this also ends the wait for a pod that is never admitted or scheduled.
  activeDeadlineSeconds: {{ div (add (include "epochd.ms" $own.timeout) 999) 1000 }}
  # A failed pod is kept this long for `kubectl logs`.
  ttlSecondsAfterFinished: 3600
  template:
    metadata:
      labels:
        {{- merge dict $metadata.labels $own.podLabels | toYaml | nindent 8 }}
      {{- with $own.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "epochd.hookPodSpec" . | nindent 6 }}
      {{- /* A service account that the chart creates may not exist yet. */}}
      {{- if or (not .Values.serviceAccount.create) (lookup "v1" "ServiceAccount" .Release.Namespace (include "epochd.serviceAccountName" .)) }}
      serviceAccountName: {{ include "epochd.serviceAccountName" . }}
      {{- end }}
      automountServiceAccountToken: false
      {{- if or $hot.enabled $own.initContainers }}
      initContainers:
        {{- if $hot.enabled }}
        - name: install
          image: {{ include "epochd.ownImage" . }}
          imagePullPolicy: {{ .Values.epochd.image.pullPolicy }}
          args: [install, --to, /opt/epochd]
          {{- include "epochd.hookContainer" (dict "root" . "resources" .Values.epochd.initResources) | nindent 10 }}
          volumeMounts:
            - name: programs
              mountPath: /opt/epochd
        {{- end }}
        {{- range .Values.extraInitContainers }}
        {{- if has .name $own.initContainers }}
        {{- toYaml (list .) | nindent 8 }}
        {{- end }}
        {{- end }}
      {{- end }}
      containers:
        {{- /* One container for each distinct Envoy image. */}}
        {{- $references := list }}
        {{- range $slot := $hot.slots | ternary (list "a" "b") (list "") }}
        {{- $of := dict "root" $ "slot" $slot }}
        {{- $image := include "epochd.slotImage" $of | fromYaml }}
        {{- $reference := include "epochd.imageRef" (dict "image" $image "tag" $image.tag) }}
        {{- if not (has $reference $references) }}
        {{- $references = append $references $reference }}
        - name: {{ include "epochd.containerName" $slot }}
          image: {{ $reference }}
          imagePullPolicy: {{ $image.pullPolicy }}
          {{- if $hot.enabled }}
          command: [/opt/epochd/epochd]
          args:
            - validate
            {{- include "epochd.runArgs" $of | nindent 12 }}
          {{- else }}
          command: [{{ $.Values.envoy.path | quote }}, --mode, validate]
          args:
            {{- include "epochd.envoyArgs" $ | nindent 12 }}
          {{- end }}
          env:
            {{- include "epochd.podEnv" $ | nindent 12 }}
            {{- with $.Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- include "epochd.hookContainer" (dict "root" $ "resources" $resources) | nindent 10 }}
          volumeMounts:
            - name: bootstrap
              mountPath: /etc/envoy
              readOnly: true
            - name: settings
              mountPath: /etc/epochd/settings
              readOnly: true
            - name: programs
              mountPath: /opt/epochd
              readOnly: true
            - name: run
              mountPath: /run/epochd
            {{- with include "epochd.userMounts" $ | trim }}
            {{- . | nindent 12 }}
            {{- end }}
        {{- end }}
        {{- end }}
      volumes:
        - name: bootstrap
          configMap:
            {{- if .Values.envoy.existingConfigMap }}
            name: {{ .Values.envoy.existingConfigMap }}
            {{- else }}
            name: {{ $name }}
            items: [{key: bootstrap, path: {{ .Values.envoy.configMapKey | quote }}}]
            {{- end }}
        - name: settings
          configMap:
            name: {{ $name }}
            items: [{key: settings, path: epochd.yaml}]
        - name: programs
          emptyDir:
            sizeLimit: {{ .Values.epochd.volumeSizeLimit }}
        - name: run
          emptyDir: {}
        {{- with include "epochd.userVolumes" . | trim }}
        {{- . | nindent 8 }}
        {{- end }}
{{- end }}
