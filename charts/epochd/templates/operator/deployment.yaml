{{- include "epochd.deriveValues" . -}}
{{- with .Values.operator }}
{{- if .enabled }}
{{- $name := include "epochd.operatorName" $ }}
{{- $generated := include "epochd.credentialsName" $ }}
{{- $hasOwnTls := ne $.Values.metrics.tls.secretName $generated }}
{{- $hasOwnKey := ne .api.key.secretName $generated }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "epochd.operatorSelector" $ | nindent 4 }}
spec:
  # One replica is elected leader, and the others are on standby.
  replicas: {{ .replicas }}
  selector:
    matchLabels:
      {{- include "epochd.operatorSelector" $ | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "epochd.operatorSelector" $ | nindent 8 }}
    spec:
      serviceAccountName: {{ $name }}
      {{- with $.Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      {{- range $field := list "priorityClassName" "nodeSelector" "affinity" "tolerations" }}
      {{- with get $.Values.operator $field }}
      {{- dict $field . | toYaml | nindent 6 }}
      {{- end }}
      {{- end }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "epochd.operatorSelector" $ | nindent 14 }}
      containers:
        - name: operator
          image: {{ include "epochd.imageRef" (dict "image" .image "tag" (.image.tag | default $.Chart.AppVersion)) }}
          imagePullPolicy: {{ .image.pullPolicy }}
          # Makes `kubectl describe pod` show why a start failed.
          terminationMessagePolicy: FallbackToLogsOnError
          args:
            - --fleet
            - {{ include "epochd.fullname" $ }}
            - --lease
            - {{ $name }}
            - --owner
            - {{ $name }}
            - --api-port
            - {{ $.Values.metrics.port | quote }}
            - --api-server-name
            - {{ .api.serverName | quote }}
            {{- if include "epochd.usesGeneratedCredentials" $ }}
            - --credentials-secret
            - {{ $generated }}
            {{- end }}
            {{- if $hasOwnTls }}
            - --api-ca
            - /etc/epochd/tls/ca.crt
            - --api-cert
            - /etc/epochd/tls/tls.crt
            {{- end }}
            {{- if $hasOwnKey }}
            - --api-key
            - /etc/epochd/key/key
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
          ports:
            - {name: http, containerPort: 9903}
          readinessProbe:
            httpGet: {path: /healthz, port: http}
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            failureThreshold: 6
          {{- with .resources }}
          resources:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          {{- if or $hasOwnTls $hasOwnKey }}
          volumeMounts:
            {{- if $hasOwnTls }}
            - {name: tls, mountPath: /etc/epochd/tls, readOnly: true}
            {{- end }}
            {{- if $hasOwnKey }}
            - {name: key, mountPath: /etc/epochd/key, readOnly: true}
            {{- end }}
      # The Secrets are optional so that a missing entry is reported by the operator, and does not leave its pod in
      # ContainerCreating.
      volumes:
        {{- if $hasOwnTls }}
        # Mount only the certificates from this Secret, not the pods' private key.
        - name: tls
          secret:
            secretName: {{ $.Values.metrics.tls.secretName }}
            optional: true
            items:
              - {key: {{ .api.caKey | quote }}, path: ca.crt}
              - {key: {{ $.Values.metrics.tls.certKey | quote }}, path: tls.crt}
        {{- end }}
        {{- if $hasOwnKey }}
        - name: key
          secret:
            secretName: {{ .api.key.secretName }}
            optional: true
            defaultMode: 288
            items:
              - {key: {{ .api.key.key | quote }}, path: key}
        {{- end }}
          {{- end }}
{{- end }}
{{- end }}
