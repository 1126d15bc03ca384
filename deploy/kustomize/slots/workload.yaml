apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: any
spec:
  template:
    spec:
      containers:
        - name: epochd-slot-b
          # Slot a already declares the ports, and both slots share the pod's network.
          ports: null
          env:
            - name: EPOCHD_API_SOCKET
              value: /run/epochd/api-b/api.sock
      volumes:
        - name: epochd-pod
          downwardAPI:
            items:
              - path: active-slot
                fieldRef:
                  fieldPath: metadata.annotations['epochd.dev/active-slot']
