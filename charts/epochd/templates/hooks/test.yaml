{{- include "epochd.deriveValues" . -}}
{{- if and .Values.helmTest.enabled .Values.hotRestart.enabled }}
{{- /* All four resources have one name, because `helm test --logs` (3.19) reads a pod's log for each of them. */}}
{{- $hook := dict "root" . "suffix" "test" }}
{{- $name := include "epochd.hookName" $hook }}
{{- $rights := dict "helm.sh/hook" "test" "helm.sh/hook-weight" "-1" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded,hook-failed" }}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "epochd.hookMetadata" $hook | nindent 2 }}
  annotations:
    {{- toYaml $rights | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "epochd.hookMetadata" $hook | nindent 2 }}
  annotations:
    {{- toYaml $rights | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [pods]
    verbs: [list]
  # Run `epochd status`. A WebSocket request needs `get`, and since Kubernetes 1.35 also `create`.
  - apiGroups: [""]
    resources: [pods/exec]
    verbs: [get, create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "epochd.hookMetadata" $hook | nindent 2 }}
  annotations:
    {{- toYaml $rights | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ .Release.Namespace }}
---
apiVersion: v1
kind: Pod
metadata:
  {{- include "epochd.hookMetadata" $hook | nindent 2 }}
  annotations:
    helm.sh/hook: test
    # The pod is kept for `kubectl logs`.
    helm.sh/hook-delete-policy: before-hook-creation
    helm.sh/hook-output-log-policy: hook-failed
    {{- with .Values.helmTest.podAnnotations }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- include "epochd.hookPodSpec" . | nindent 2 }}
  serviceAccountName: {{ $name }}
  containers:
    - name: check-pods
      image: {{ include "epochd.ownImage" . }}
      imagePullPolicy: {{ .Values.epochd.image.pullPolicy }}
      args:
        - check-pods
        - --selector={{ include "epochd.selectorLabels" . | replace ": " "=" | replace "\n" "," }}
        - {{ printf "--bootstrap=/etc/envoy/%s" .Values.envoy.configMapKey | quote }}
        {{- range .Values.hotRestart.slots | ternary (list "a" "b") (list "") }}
        - --container={{ include "epochd.containerName" . }}
        {{- end }}
        - --timeout={{ .Values.helmTest.timeout }}
      {{- include "epochd.hookContainer" (dict "root" . "resources" .Values.helmTest.resources) | nindent 6 }}
      volumeMounts:
        - name: bootstrap
          mountPath: /etc/envoy
          readOnly: true
  volumes:
    - name: bootstrap
      configMap:
        name: {{ include "epochd.bootstrapName" . }}
{{- end }}
