{{- include "epochd.deriveValues" . -}}
{{- if .Values.operator.enabled }}
{{- $name := include "epochd.operatorName" . }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "epochd.operatorSelector" . | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "epochd.operatorSelector" . | nindent 4 }}
rules:
  # Read the fleets and report their progress.
  - apiGroups: [epochd.dev]
    resources: [envoyfleets]
    verbs: [list]
  - apiGroups: [epochd.dev]
    resources: [envoyfleets/status]
    verbs: [update]
  # Read the desired pod template and bootstrap.
  - apiGroups: [apps]
    resources: [{{ eq .Values.kind "DaemonSet" | ternary "daemonsets" "deployments" }}]
    resourceNames: [{{ include "epochd.fullname" . }}]
    verbs: [get]
  {{- if eq .Values.kind "DaemonSet" }}
  - apiGroups: [apps]
    resources: [controllerrevisions]
    verbs: [list]
  {{- end }}
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [{{ include "epochd.bootstrapName" . }}]
    verbs: [get]
  # The operator's state is not part of the release, where an upgrade could overwrite it. This account owns it instead.
  - apiGroups: [""]
    resources: [serviceaccounts]
    resourceNames: [{{ $name }}]
    verbs: [get]
  # Publish the bootstrap for new pods. The admission policy only allows a copy of the desired bootstrap.
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [{{ include "epochd.approvedName" . }}]
    verbs: [get, create, patch]
  {{- if include "epochd.usesGeneratedCredentials" . }}
  # Generate the credentials of the pods' API. The admission policy does not allow changing them.
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [{{ include "epochd.credentialsName" . }}]
    verbs: [get, create, patch]
  {{- end }}
  # Set pod annotations, slot images and the revision label. The admission policy restricts `patch` to those fields.
  - apiGroups: [""]
    resources: [pods]
    verbs: [list, patch{{ if .Values.operator.mayDeletePods }}, delete{{ end }}]
  {{- if .Values.hotRestart.slots }}
  # Pull an image to a pod's node before a slot switches to it.
  - apiGroups: [""]
    resources: [pods/ephemeralcontainers]
    verbs: [patch]
  {{- end }}
  # Record the operator's changes as events, for `kubectl describe`.
  - apiGroups: [""]
    resources: [events]
    verbs: [create]
  # Leader election. RBAC cannot restrict a POST to a resource name.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [{{ $name }}]
    verbs: [get, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "epochd.operatorSelector" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ $name }}
    namespace: {{ .Release.Namespace }}
{{- end }}
