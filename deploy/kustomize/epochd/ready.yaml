- op: add
  path: /spec/template/spec/containers/-
  value:
    name: epochd-ready
    image: epochd:0.3.0
    command: [/opt/epochd/epochd-probe]
    args: [--hold]
    readinessProbe:
      exec:
        command: [/opt/epochd/epochd-probe, --ready-marker, /run/epochd/ready]
      periodSeconds: 2
      timeoutSeconds: 30
      failureThreshold: 3
    resources:
      requests: { cpu: 1m, memory: 4Mi }
      limits: { memory: 16Mi }
    securityContext:
      allowPrivilegeEscalation: false
      readOnlyRootFilesystem: true
      capabilities:
        drop: [ALL]
    volumeMounts:
      - name: epochd-programs
        mountPath: /opt/epochd
        readOnly: true
      - name: epochd-run
        mountPath: /run/epochd
        readOnly: true
