kind: Deployment
autoscaling:
  enabled: true
  metrics: [{ type: Pods, pods: { metric: { name: requests }, target: { type: AverageValue, averageValue: 1k } } }]
  behavior: { scaleDown: { stabilizationWindowSeconds: 600 } }
ports: [{ name: http, containerPort: 8080 }]
service:
  type: LoadBalancer
  externalTrafficPolicy: Local
  allocateLoadBalancerNodePorts: false
  ports: [{ name: http, port: 80, targetPort: http }, { name: quic, port: 443, targetPort: 8443, protocol: UDP }]
  annotations: { example.test/scheme: internal }
  labels: { team: edge }
podDisruptionBudget: { enabled: true, maxUnavailable: 25% }
topologySpreadConstraints:
  - { maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway }
  - { maxSkew: 2, topologyKey: rack, whenUnsatisfiable: DoNotSchedule, labelSelector: { matchLabels: { team: edge } } }
securityContext: { runAsUser: 1000680000 }
lifecycle: { preStop: { sleep: { seconds: 1 } } }
dnsConfig: { options: [{ name: ndots, value: "2" }] }
extraObjects:
  - { apiVersion: v1, kind: Secret, metadata: { name: "{{ .Release.Name }}-object", namespace: gateways } }
  - |
      apiVersion: v1
      kind: Secret
      metadata: { name: {{ include "epochd.fullname" . }}-string, namespace: {{ .Release.Namespace }} }
