{{- include "epochd.deriveValues" . -}}
{{- if and .Values.operator.enabled .Values.operator.admissionPolicy }}
{{- $name := printf "%s.%s.epochd.dev" (include "epochd.operatorName" .) .Release.Namespace }}
{{- $images := dict }}
{{- range $slot := .Values.hotRestart.slots | ternary (list "a" "b") list }}
{{- $_ := set $images (printf "envoy-%s" $slot) (include "epochd.slotRepository" (dict "root" $ "slot" $slot)) }}
{{- end }}
# RBAC cannot limit which pods the operator patches, or which fields. These rules list the fields that may change and require all others
# to stay equal, including those that a later Kubernetes makes mutable.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "epochd.operatorSelector" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [UPDATE, DELETE]
        resources: [pods, pods/ephemeralcontainers]
  matchConditions:
    - name: the-operator
      expression: request.userInfo.username == "system:serviceaccount:{{ .Release.Namespace }}:{{ include "epochd.operatorName" . }}"
  variables:
    - name: slots
      expression: '{{ toJson $images }}'
    - name: isUpdate
      expression: request.operation == "UPDATE"
    - name: before
      expression: "has(oldObject.metadata.annotations) ? oldObject.metadata.annotations : {}"
    - name: after
      expression: "variables.isUpdate && has(object.metadata.annotations) ? object.metadata.annotations : {}"
  validations:
    - message: the operator may only change a pod of this release
      expression: >-
        has(oldObject.metadata.labels) &&
        {{- range $key, $value := include "epochd.selectorLabels" . | fromYaml }}
        {{ $key | quote }} in oldObject.metadata.labels && oldObject.metadata.labels[{{ $key | quote }}] == {{ $value | quote }} &&
        {{- end }}
        true
    - message: the operator may only change epochd.dev annotations
      expression: >-
        !variables.isUpdate ||
        (variables.after.all(key, key.startsWith("epochd.dev/") || (key in variables.before && variables.before[key] == variables.after[key])) &&
        variables.before.all(key, key.startsWith("epochd.dev/") || key in variables.after))
    - message: the operator may not change labels, finalizers and owners, or any other metadata, except the revision label
      expression: >-
        !variables.isUpdate ||
        ({{ include "epochd.celEqualExcept" (list "object.metadata" "oldObject.metadata" (list "annotations" "generation" "labels" "managedFields")) }} &&
        {{ include "epochd.celEqualExcept" (list "object.metadata.labels" "oldObject.metadata.labels" (list "controller-revision-hash")) }})
    - message: the operator may only change images and ephemeral containers in a pod's spec
      expression: >-
        !variables.isUpdate ||
        ({{ include "epochd.celEqualExcept" (list "object.spec" "oldObject.spec" (list "containers" "initContainers" "ephemeralContainers")) }} &&
        object.spec.containers.all(one, oldObject.spec.containers.exists(old,
        {{ include "epochd.celEqualExcept" (list "one" "old" (list "image")) }})))
    - message: the operator may only change the image of a slot, and only within the same repository
      expression: >-
        !variables.isUpdate ||
        (object.spec.containers.all(one, oldObject.spec.containers.exists(old, old.name == one.name && old.image == one.image) ||
        (one.name in variables.slots && {{ include "epochd.celIsImageOf" (list "one.image" "variables.slots[one.name]") }})) &&
        (!has(object.spec.initContainers) || object.spec.initContainers == oldObject.spec.initContainers))
    - message: the operator may only add ephemeral containers that pull a slot's image and do nothing else, with the securityContext of envoy-a
      expression: >-
        !variables.isUpdate || !has(object.spec.ephemeralContainers) ||
        object.spec.ephemeralContainers.all(one,
        (has(oldObject.spec.ephemeralContainers) && oldObject.spec.ephemeralContainers.exists(old, old == one)) ||
        (dyn(one).all(key, key in ["name", "image", "imagePullPolicy", "command", "securityContext", "resources", "terminationMessagePath", "terminationMessagePolicy"]) &&
        one.name.startsWith("epochd-pull-") && has(one.command) && one.command == ["envoy", "--version"] &&
        one.terminationMessagePath == "/dev/termination-log" &&
        oldObject.spec.containers.exists(model, model.name == "envoy-a" && has(model.securityContext) == has(one.securityContext) &&
        (!has(one.securityContext) || one.securityContext == model.securityContext)) &&
        variables.slots.exists(slot, {{ include "epochd.celIsImageOf" (list "one.image" "variables.slots[slot]") }})))
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ $name }}
  labels:
    {{- include "epochd.operatorSelector" . | nindent 4 }}
spec:
  policyName: {{ $name }}
  validationActions: [Deny]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: bootstrap.{{ $name }}
  labels:
    {{- include "epochd.operatorSelector" . | nindent 4 }}
spec:
  failurePolicy: Fail
  paramKind: {apiVersion: v1, kind: ConfigMap}
  # Match only one ConfigMap. A missing parameter denies a request before matchConditions are evaluated.
  matchConstraints:
    namespaceSelector:
      matchLabels: {kubernetes.io/metadata.name: {{ .Release.Namespace | quote }}}
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE, UPDATE]
        resources: [configmaps]
        resourceNames: [{{ include "epochd.approvedName" . }}]
  matchConditions:
    - name: the-operator
      expression: request.userInfo.username == "system:serviceaccount:{{ .Release.Namespace }}:{{ include "epochd.operatorName" . }}"
  validations:
    - message: the operator may only write a copy of the bootstrap ConfigMap
      expression: >-
        (has(object.data) ? object.data : {}) == (oldObject != null && has(oldObject.data) ? oldObject.data : {}) ||
        (has(object.data) && has(params.data) &&
        object.data.all(key, key in params.data && object.data[key] == params.data[key]))
    - message: the operator may change nothing but data in this ConfigMap
      expression: >-
        {{- include "epochd.celWritesOnlyState" . | nindent 8 }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: bootstrap.{{ $name }}
  labels:
    {{- include "epochd.operatorSelector" . | nindent 4 }}
spec:
  policyName: bootstrap.{{ $name }}
  paramRef:
    name: {{ include "epochd.bootstrapName" . }}
    namespace: {{ .Release.Namespace }}
    parameterNotFoundAction: Deny
  validationActions: [Deny]
{{- if include "epochd.usesGeneratedCredentials" . }}
---
# Without this, the operator could add an API key with a higher role to the pods' keys file.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: credentials.{{ $name }}
  labels:
    {{- include "epochd.operatorSelector" . | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [CREATE, UPDATE]
        resources: [secrets]
        resourceNames: [{{ include "epochd.credentialsName" . }}]
  matchConditions:
    - name: the-operator
      expression: request.userInfo.username == "system:serviceaccount:{{ .Release.Namespace }}:{{ include "epochd.operatorName" . }}"
  validations:
    - message: the operator may only fill this Secret while it is empty
      expression: "oldObject == null || !has(oldObject.data) || size(oldObject.data) == 0"
    - message: the operator may change nothing but data in this Secret
      expression: >-
        {{- include "epochd.celWritesOnlyState" . | nindent 8 }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: credentials.{{ $name }}
  labels:
    {{- include "epochd.operatorSelector" . | nindent 4 }}
spec:
  policyName: credentials.{{ $name }}
  validationActions: [Deny]
{{- end }}
---
# Works around https://github.com/kubernetes/kubernetes/issues/130887: once no binding has a ConfigMap parameter, the
# API server stops watching ConfigMaps for policies until it restarts, and the bootstrap policy of a later install
# denies every write. This policy and its binding allow everything, and remain after an uninstall.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: keep-params.{{ $name }}
  annotations: {helm.sh/resource-policy: keep}
  labels:
    {{- include "epochd.operatorSelector" . | nindent 4 }}
spec:
  failurePolicy: Ignore
  paramKind: {apiVersion: v1, kind: ConfigMap}
  matchConstraints:
    resourceRules:
      - apiGroups: [""]
        apiVersions: [v1]
        operations: [UPDATE]
        resources: [configmaps]
        resourceNames: [{{ include "epochd.approvedName" . }}]
  validations:
    - expression: "true"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: keep-params.{{ $name }}
  annotations: {helm.sh/resource-policy: keep}
  labels:
    {{- include "epochd.operatorSelector" . | nindent 4 }}
spec:
  policyName: keep-params.{{ $name }}
  paramRef:
    name: {{ include "epochd.bootstrapName" . }}
    namespace: {{ .Release.Namespace }}
    parameterNotFoundAction: Allow
  validationActions: [Audit]
{{- end }}
