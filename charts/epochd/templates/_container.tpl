{{- /*
 * Renders the Envoy container, or with slots two of them plus a container that only carries the readiness probe. A
 * probe on a slot would make the pod not Ready whenever that slot restarts for a new image.
 */ -}}
{{- define "epochd.containers" -}}
{{- if .Values.hotRestart.slots -}}
{{ include "epochd.container" (dict "root" . "slot" "a") }}
{{ include "epochd.container" (dict "root" . "slot" "b") }}
- name: ready
  image: {{ include "epochd.ownImage" . }}
  imagePullPolicy: {{ .Values.epochd.image.pullPolicy }}
  command: [/opt/epochd/epochd-probe]
  args: [--hold]
  readinessProbe:
    {{- include "epochd.probe" .Values | nindent 4 }}
  resources:
    requests: {cpu: 1m, memory: 4Mi}
    limits: {memory: 16Mi}
  securityContext:
    {{- toYaml .Values.securityContext | nindent 4 }}
  volumeMounts:
    - name: programs
      mountPath: /opt/epochd
      readOnly: true
    - name: run
      mountPath: /run/epochd
      readOnly: true
{{- else -}}
{{ include "epochd.container" (dict "root" . "slot" "") }}
{{- end }}
{{- end }}

{{- define "epochd.probe" -}}
exec:
  command:
    - /opt/epochd/epochd-probe
    - --ready-marker
    - /run/epochd/ready
    - --max-age
    - {{ .readinessProbe.maxAge | quote }}
periodSeconds: {{ .readinessProbe.periodSeconds }}
timeoutSeconds: {{ .readinessProbe.timeoutSeconds }}
failureThreshold: {{ .readinessProbe.failureThreshold }}
{{- end }}

{{- /*
 * Renders a slot's image values. A slot with its own tag or repository does not inherit the digest. Takes {root, slot}.
 */ -}}
{{- define "epochd.slotImage" -}}
{{- $own := get .root.Values.envoy.slots .slot | default dict -}}
{{- $all := deepCopy .root.Values.envoy.image -}}
{{- if or $own.tag $own.repository -}}{{- $_ := set $all "digest" "" -}}{{- end -}}
{{- toYaml (mergeOverwrite $all $own) -}}
{{- end }}

{{- /* Renders the name of an Envoy container. Takes the slot, or "" for a pod without slots. */ -}}
{{- define "epochd.containerName" -}}
envoy{{ with . }}-{{ . }}{{ end }}
{{- end }}

{{- /* Renders one Envoy container. Takes {root, slot}, where slot is "" for a pod without slots. */ -}}
{{- define "epochd.container" -}}
{{- $values := .root.Values -}}
{{- $hot := $values.hotRestart -}}
{{- $image := include "epochd.slotImage" . | fromYaml -}}
- name: {{ include "epochd.containerName" .slot }}
  image: {{ include "epochd.imageRef" (dict "image" $image "tag" $image.tag) }}
  imagePullPolicy: {{ $image.pullPolicy }}
  # Makes `kubectl describe pod` show why a start failed.
  terminationMessagePolicy: FallbackToLogsOnError
  {{- if $hot.enabled }}
  command: [/opt/epochd/epochd]
  args:
    - run
    {{- include "epochd.runArgs" . | nindent 4 }}
    {{- with .slot }}
    - --slot
    - {{ . }}
    - --slot-file
    - /etc/epochd/pod/active-slot
    {{- end }}
  {{- else }}
  command:
    - {{ $values.envoy.path | quote }}
  args:
    {{- include "epochd.envoyArgs" .root | nindent 4 }}
  {{- end }}
  env:
    {{- include "epochd.podEnv" . | nindent 4 }}
    {{- if $hot.enabled }}
    # These let `kubectl exec ... -- epochd` find the executable and the API socket, which needs a private directory.
    - name: PATH
      value: /opt/epochd:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
    - name: EPOCHD_API_SOCKET
      value: /run/epochd/api{{ with .slot }}-{{ . }}{{ end }}/api.sock
    {{- end }}
    {{- with $values.extraEnv }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- with $values.ports }}
  ports:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- if .slot }}
  {{- else if $hot.enabled }}
  # The ready marker is per pod, so the probe cannot be satisfied by another pod that serves on the same node.
  readinessProbe:
    {{- include "epochd.probe" $values | nindent 4 }}
  {{- else }}
  {{- with $values.plainReadinessProbe }}
  readinessProbe:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- end }}
  {{- with $values.lifecycle }}
  lifecycle:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with $values.resources }}
  resources:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  securityContext:
    {{- toYaml $values.securityContext | nindent 4 }}
  volumeMounts:
    # Mount the whole directory. A subPath mount would not receive ConfigMap updates.
    - name: bootstrap
      mountPath: /etc/envoy
      readOnly: true
    {{- if $hot.enabled }}
    - name: settings
      mountPath: /etc/epochd/settings
      readOnly: true
    - name: programs
      mountPath: /opt/epochd
      readOnly: true
    - name: run
      mountPath: /run/epochd
    {{- if $hot.crossPod }}
    - name: state
      mountPath: /run/epochd/state
    {{- end }}
    - name: shm
      mountPath: /dev/shm
    {{- if or .slot $values.operator.enabled }}
    - name: pod
      mountPath: /etc/epochd/pod
      readOnly: true
    {{- end }}
    {{- if $values.operator.enabled }}
    - name: approved
      mountPath: /etc/epochd/approved
      readOnly: true
    {{- end }}
    {{- if and $values.metrics.enabled (eq $values.metrics.scheme "https") }}
    - name: api-tls
      mountPath: /etc/epochd/tls
      readOnly: true
    - name: api-keys
      mountPath: /etc/epochd/keys
      readOnly: true
    {{- end }}
    {{- end }}
    {{- with include "epochd.userMounts" .root | trim }}
    {{- . | nindent 4 }}
    {{- end }}
{{- end }}

{{- /* Renders the environment variables that envoy.args can refer to. */ -}}
{{- define "epochd.podEnv" -}}
- name: NODE_NAME
  valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
- name: POD_NAME
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
- name: POD_NAMESPACE
  valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
{{- end }}

{{- /* Renders the volume mounts for the values `mounts` and `extraVolumeMounts`. */ -}}
{{- define "epochd.userMounts" -}}
{{- range $at, $mount := .Values.mounts }}
- name: mount-{{ $at }}
  mountPath: {{ $mount.path | quote }}
  readOnly: true
{{- end }}
{{- with .Values.extraVolumeMounts }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- /* Renders the volumes for the values `mounts` and `extraVolumes`. */ -}}
{{- define "epochd.userVolumes" -}}
{{- range $at, $mount := .Values.mounts }}
- name: mount-{{ $at }}
  {{- if $mount.secret }}
  # 288 is mode 0440, which lets the pod's user read the files through fsGroup.
  secret:
    secretName: {{ $mount.secret | quote }}
    defaultMode: 288
  {{- else }}
  configMap:
    name: {{ $mount.configMap | quote }}
  {{- end }}
{{- end }}
{{- with .Values.extraVolumes }}
{{ toYaml . }}
{{- end }}
{{- end }}
