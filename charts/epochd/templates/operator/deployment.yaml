{{- with .Values.operator }}
{{- if .enabled }}
{{- $name := include "epochd.operatorName" $ }}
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
          args:
            - --lease
            - {{ $name }}
            - --api-port
            - {{ $.Values.metrics.port | quote }}
            - --api-server-name
            - {{ .api.serverName | quote }}
            {{- if .api.caKey }}
            - --api-ca
            - /etc/epochd/ca/ca.crt
            {{- end }}
            - --api-key
            - /etc/epochd/key/key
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
            {{- include "epochd.containerSecurityContext" $ | nindent 12 }}
          volumeMounts:
            {{- if .api.caKey }}
            - {name: ca, mountPath: /etc/epochd/ca, readOnly: true}
            {{- end }}
            - {name: key, mountPath: /etc/epochd/key, readOnly: true}
      volumes:
        {{- if .api.caKey }}
        # Mount only the CA certificate from this Secret, not the pods' private key.
        - name: ca
          secret:
            secretName: {{ $.Values.metrics.tls.secretName }}
            items:
              - {key: {{ .api.caKey | quote }}, path: ca.crt}
        {{- end }}
        - name: key
          secret:
            secretName: {{ .api.key.secretName }}
            defaultMode: 288
            items:
              - {key: {{ .api.key.key | quote }}, path: key}
{{- end }}
{{- end }}
