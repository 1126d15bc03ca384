{{- include "epochd.deriveValues" . -}}
{{- include "epochd.checks" . }}
{{- $hot := .Values.hotRestart }}
{{- $user := include "epochd.user" . | fromYaml }}
apiVersion: apps/v1
kind: {{ .Values.kind }}
metadata:
  name: {{ include "epochd.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "epochd.labels" . | nindent 4 }}
  {{- if .Values.operator.enabled }}
  annotations:
    epochd.dev/revision: {{ include "epochd.revision" . | quote }}
  {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "epochd.selectorLabels" . | nindent 6 }}
  minReadySeconds: {{ .Values.rollout.minReadySeconds }}
  {{- if eq .Values.kind "Deployment" }}
  {{- if not (or .Values.autoscaling.enabled (kindIs "invalid" .Values.replicas) (kindIs "string" .Values.replicas)) }}
  replicas: {{ .Values.replicas }}
  {{- end }}
  # Start a new pod before stopping an old one.
  strategy:
    type: RollingUpdate
    rollingUpdate:
      maxSurge: {{ .Values.rollout.maxSurge }}
      maxUnavailable: 0
  {{- else if $hot.slots }}
  # Running pods change images in place through the standby slot. Only new pods use the template's images.
  updateStrategy:
    type: OnDelete
  {{- else }}
  updateStrategy:
    type: RollingUpdate
    rollingUpdate:
      {{- if $hot.surge }}
      maxSurge: {{ .Values.rollout.maxSurge }}
      maxUnavailable: 0
      {{- else }}
      maxSurge: 0
      maxUnavailable: {{ .Values.rollout.maxUnavailable }}
      {{- end }}
  {{- end }}
  template:
    metadata:
      labels:
        {{- include "epochd.selectorLabels" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        kubectl.kubernetes.io/default-container: envoy{{ if $hot.slots }}-a{{ end }}
        {{- if $hot.crossPod }}
        epochd/identity: {{ include "epochd.identity" . | quote }}
        {{- end }}
        {{- $rolls := eq .Values.rollout.onConfigChange "roll" }}
        {{- if and (not .Values.envoy.existingConfigMap) (or (not $hot.enabled) $rolls) }}
        # Replaces the pods when the bootstrap changes. Only set without hot restart, or with
        # rollout.onConfigChange=roll.
        checksum/bootstrap: {{ .Values.envoy.bootstrap | sha256sum }}
        {{- end }}
        {{- if and $hot.enabled $rolls }}
        checksum/settings: {{ include "epochd.settingsFile" . | sha256sum }}
        {{- end }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ include "epochd.serviceAccountName" . }}
      automountServiceAccountToken: false
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- if .Values.hostNetwork }}
      hostNetwork: true
      {{- end }}
      {{- with .Values.dnsPolicy | default (.Values.hostNetwork | ternary "ClusterFirstWithHostNet" "") }}
      dnsPolicy: {{ . }}
      {{- end }}
      {{- if and $hot.enabled .Values.shareProcessNamespace }}
      shareProcessNamespace: true
      {{- end }}
      securityContext:
        {{- toYaml .Values.podSecurityContext | nindent 8 }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      {{- range $field := list "priorityClassName" "nodeSelector" "affinity" "tolerations" "dnsConfig" }}
      {{- with get $.Values $field }}
      {{- dict $field . | toYaml | nindent 6 }}
      {{- end }}
      {{- end }}
      {{- with .Values.topologySpreadConstraints }}
      {{- $own := dict "labelSelector" (dict "matchLabels" (include "epochd.selectorLabels" $ | fromYaml)) }}
      topologySpreadConstraints:
        {{- range . }}
        {{- list (hasKey . "labelSelector" | ternary . (merge (deepCopy .) $own)) | toYaml | nindent 8 }}
        {{- end }}
      {{- end }}
      {{- if or $hot.enabled .Values.extraInitContainers }}
      initContainers:
      {{- end }}
      {{- if $hot.enabled }}
        - name: install
          image: {{ include "epochd.ownImage" . }}
          imagePullPolicy: {{ .Values.epochd.image.pullPolicy }}
          args: [install, --to, /opt/epochd{{ if $hot.crossPod }}, --announce, /host/state{{ end }}]
          securityContext:
            {{- toYaml .Values.securityContext | nindent 12 }}
          {{- with .Values.epochd.initResources }}
          resources:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          volumeMounts:
            - name: programs
              mountPath: /opt/epochd
        {{- if $hot.crossPod }}
            - name: state
              mountPath: /host/state
        # kubelet creates hostPath directories as root. This gives both to the pod's user, without touching their
        # contents.
        - name: host-dirs
          image: {{ include "epochd.ownImage" . }}
          imagePullPolicy: {{ .Values.epochd.image.pullPolicy }}
          args:
            - install
            - --host-dir
            - /host/state
            {{- if ne (include "epochd.shmHostPath" .) "/dev/shm" }}
            - --host-dir
            - /host/shm
            {{- end }}
            - --owner
            - {{ printf "%d:%d" (int $user.runAsUser) (int $user.runAsGroup) | quote }}
          securityContext:
            runAsNonRoot: false
            runAsUser: 0
            runAsGroup: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
              add: [CHOWN, FOWNER]
          {{- with .Values.epochd.initResources }}
          resources:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          volumeMounts:
            - name: state
              mountPath: /host/state
            - name: shm
              mountPath: /host/shm
        {{- end }}
      {{- end }}
        {{- with .Values.extraInitContainers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      containers:
        {{- include "epochd.containers" . | nindent 8 }}
        {{- with .Values.extraContainers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
        - name: bootstrap
          configMap:
            name: {{ include "epochd.bootstrapName" . }}
        {{- if $hot.enabled }}
        - name: settings
          configMap:
            name: {{ include "epochd.settingsName" . }}
        - name: programs
          emptyDir:
            sizeLimit: {{ .Values.epochd.volumeSizeLimit }}
        # Private to this pod: the API socket, the ready marker and, without crossPod, the state directory.
        {{- if $hot.slots }}
        # Both slots share this volume for handoffs, and it survives container restarts.
        - name: run
          emptyDir:
            medium: Memory
            sizeLimit: 64Mi
        {{- else }}
        - name: run
          emptyDir: {}
        {{- end }}
        {{- if or $hot.slots .Values.operator.enabled }}
        - name: pod
          downwardAPI:
            items:
              {{- if $hot.slots }}
              - path: active-slot
                fieldRef: {fieldPath: "metadata.annotations['epochd.dev/active-slot']"}
              {{- end }}
              {{- if .Values.operator.enabled }}
              - path: approved-bootstrap
                fieldRef: {fieldPath: "metadata.annotations['epochd.dev/approved-bootstrap']"}
              {{- end }}
        {{- end }}
        {{- if .Values.operator.enabled }}
        # Optional, so that a new pod can start even if this ConfigMap is missing.
        - name: approved
          configMap:
            name: {{ include "epochd.approvedName" . }}
            optional: true
        {{- end }}
        {{- if $hot.crossPod }}
        - name: state
          hostPath:
            path: {{ include "epochd.stateHostPath" . }}
            type: DirectoryOrCreate
        - name: shm
          hostPath:
            path: {{ include "epochd.shmHostPath" . }}
            type: DirectoryOrCreate
        {{- else }}
        - name: shm
          emptyDir:
            medium: Memory
            sizeLimit: 8Mi
        {{- end }}
        {{- with .Values.metrics }}
        {{- if and .enabled (eq .scheme "https") }}
        # 288 is mode 0440, which lets the pod's user read the files through fsGroup.
        - name: api-tls
          secret:
            secretName: {{ .tls.secretName }}
            defaultMode: 288
            items:
              - {key: {{ .tls.certKey | quote }}, path: tls.crt}
              - {key: {{ .tls.keyKey | quote }}, path: tls.key}
        - name: api-keys
          secret:
            secretName: {{ .keys.secretName }}
            defaultMode: 288
            items:
              - {key: {{ .keys.key | quote }}, path: keys}
        {{- end }}
        {{- end }}
        {{- end }}
        {{- with include "epochd.userVolumes" . | trim }}
        {{- . | nindent 8 }}
        {{- end }}
