# Default values of the epochd chart. See docs/guides/kubernetes.md and docs/reference/chart.md.
# values.schema.json, which tools/generate.ts generates, rejects unknown keys.

# For use as a subchart, with `condition: epochd.enabled`. The chart accepts `global`, but reads nothing from it.
enabled: true

nameOverride: ""
fullnameOverride: ""

# DaemonSet runs a pod on every node. Deployment runs `replicas` pods and replaces them when the image changes.
kind: DaemonSet
# With null, "" or autoscaling.enabled, the chart does not set the count, so an upgrade keeps it.
replicas: 2

autoscaling:
  # Creates a HorizontalPodAutoscaler. Requires kind Deployment.
  enabled: false
  minReplicas: 2
  maxReplicas: 10
  # A percentage of resources.requests.cpu, or 0 to scale only by `metrics`.
  targetCPUUtilizationPercentage: 80
  # More metrics, as in autoscaling/v2. Avoid memory, which doubles during every hot restart.
  metrics: []
  behavior: {}

# The other fields of a Service's spec are accepted too, such as loadBalancerSourceRanges and internalTrafficPolicy.
service:
  enabled: true
  type: ClusterIP
  # Each targetPort must be the port of a listener in your bootstrap.
  ports:
    - { name: http, port: 80, targetPort: 10000 }
  # For NodePort and LoadBalancer. Local preserves the client's address.
  externalTrafficPolicy: ""
  annotations: {}
  labels: {}

hotRestart:
  # Set to false to run Envoy without epochd and without hot restarts.
  enabled: true
  # Lets a new pod take over from the old pod on the same node. Requires hostNetwork and two hostPath directories. Keep
  # `surge` false for the rollout that enables this, and for any that changes settings.base_id, the user or the
  # directories. The chart enforces that.
  crossPod: false
  # Starts the new pod while the old one still runs (maxSurge 1, maxUnavailable 0), so that it can take over. Requires
  # crossPod.
  surge: false
  # Gives each pod two containers, envoy-a and envoy-b, of which one serves. The standby one can switch to a new image
  # and take over, without hostNetwork or hostPath, so an upgrade does not replace pods. Cannot
  # be combined with crossPod. null means true for a DaemonSet with operator.enabled and without hostNetwork.
  slots: null
  # Host directories shared by the pods on a node. They default to /run/epochd/NAMESPACE-NAME and
  # /dev/shm/epochd/NAMESPACE-NAME, followed by .UID for a user other than 65532. If you set them, change them with the
  # user. shmHostPath must be on a tmpfs. Use /dev/shm itself to hand over to or from another supervisor.
  stateHostPath: ""
  shmHostPath: ""

# Settings of `epochd run`, named like its flags with _ instead of - (see docs/reference/settings.md). The chart sets the
# paths, Envoy's arguments, cross-pod and the grace period itself. Changing a static setting replaces the pods. All
# others go into the ConfigMap NAME-settings and apply to running pods. The values must satisfy:
#   drain_time < parent_shutdown_time < terminationGracePeriodSeconds - 5 s
settings:
  # Avoid 0, which other Envoys on the node (Cilium's, for example) use.
  base_id: 1
  # Above 15s, Envoy 1.40 resets WebSockets.
  drain_time: 15s
  # An old epoch exits when it is empty, or else after this time. The default is the longest that fits into
  # terminationGracePeriodSeconds, up to 15m. With crossPod it is drain_time + 5 s, because a surge rollout waits for the
  # drain on every node.
  # parent_shutdown_time: 54s
  max_draining_epochs: 3
  # How long a terminating pod still accepts connections, while Services and load balancers remove it. The default is 5s
  # with service.enabled and without hostNetwork, if that fits into terminationGracePeriodSeconds. Otherwise it is 0s.
  # pre_drain_delay: 5s
  # Hot restart when a file that the bootstrap names changes, such as a certificate from a Secret.
  watch_files: true
  # How long each change is on probation. The operator waits this long on every node before it moves on.
  # probation: 60s
  # What rolls a change back during its probation: never, crash, or errors, which includes crash.
  # rollback_on: never

# Raise this to let long streams survive a hot restart. A pod still stops within pre_drain_delay + drain_time.
terminationGracePeriodSeconds: 60

envoy:
  image:
    repository: envoyproxy/envoy
    tag: distroless-v1.40.2
    # A digest (sha256:...) takes precedence over the tag.
    digest: ""
    pullPolicy: IfNotPresent
  # With hotRestart.slots, per-slot overrides of the image, for example {tag: distroless-v1.39.3}. Affects only new
  # pods.
  slots: { a: {}, b: {} }
  path: /usr/local/bin/envoy
  # Extra Envoy arguments, for example [--service-node, $(NODE_NAME)]. NODE_NAME, POD_NAME and POD_NAMESPACE are set.
  args: []
  # Name of your own ConfigMap to use instead of `bootstrap`. It is mounted as a directory, so edits reach the pods.
  existingConfigMap: ""
  configMapKey: envoy.yaml
  # Envoy's bootstrap as text. By default an edit hot restarts Envoy in every pod (see rollout.onConfigChange).
  bootstrap: |
    admin:
      address: { socket_address: { address: 127.0.0.1, port_value: 9901 } }
    static_resources:
      listeners:
        - name: ingress
          address: { socket_address: { address: 0.0.0.0, port_value: 10000 } }
          filter_chains:
            - filters:
                - name: envoy.filters.network.http_connection_manager
                  typed_config:
                    "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
                    stat_prefix: ingress
                    # Limits how long an idle connection stays on an old epoch (docs/guides/prepare.md).
                    common_http_protocol_options: { idle_timeout: 75s }
                    route_config:
                      virtual_hosts:
                        - name: all
                          domains: ["*"]
                          routes:
                            - match: { prefix: / }
                              direct_response: { status: 200, body: { inline_string: "Envoy serves, give it a bootstrap of your own\n" } }
                    http_filters:
                      - name: envoy.filters.http.router
                        typed_config:
                          "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router

epochd:
  # The image whose init container copies epochd into the pod, for use in Envoy's container.
  image:
    repository: epochd
    # Defaults to the chart's appVersion.
    tag: ""
    digest: ""
    pullPolicy: IfNotPresent
  initResources: {}
  # Size limit of the volume for epochd's executables, which take about 110 MB.
  volumeSizeLimit: 256Mi

imagePullSecrets: []

hostNetwork: false
# Defaults to ClusterFirstWithHostNet with hostNetwork.
dnsPolicy: ""
dnsConfig: {}
# Container ports (containerPort, hostPort, name, protocol). Must be empty with hostNetwork, where the scheduler treats
# them as host ports and a surge pod would stay Pending.
ports: []

readinessProbe:
  # Used with hot restart. epochd refreshes its ready marker file every 2 s, and the probe fails if it is older than
  # maxAge. epochd removes the file when Envoy does not serve, so maxAge and timeoutSeconds only limit how slow epochd and
  # the node may be. Keep them long: during a roll, Kubernetes deletes an old pod that is not Ready.
  periodSeconds: 2
  timeoutSeconds: 30
  failureThreshold: 3
  maxAge: 1m
# The readiness probe to use without hot restart, for example {tcpSocket: {port: 10000}}.
plainReadinessProbe: {}

# Makes the pause container PID 1, so that it reaps orphans of debug shells. epochd reaps only its own children.
shareProcessNamespace: true

# This is the user of Envoy's distroless image. It cannot bind ports below 1024 unless you add
#   sysctls: [{name: net.ipv4.ip_unprivileged_port_start, value: "0"}]
# For hostNetwork, see "Listen on port 80" in docs/guides/kubernetes.md.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  seccompProfile:
    type: RuntimeDefault
# For the chart's containers in Envoy's pods and in the hooks, except host-dirs.
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
# Lifecycle hooks of Envoy's container. epochd drains on SIGTERM, and settings.pre_drain_delay replaces a preStop sleep.
# The checks of terminationGracePeriodSeconds do not count a preStop hook's time.
lifecycle: {}

# Allow memory for at least two Envoys plus 70 MB for epochd, and for one more Envoy for each further epoch that is to
# drain at the same time (settings.max_draining_epochs). There is no default limit, because one that is too low kills
# the pod during a handoff. With hotRestart.slots these resources apply to each slot, and an idle standby uses 70 MB.
resources:
  requests: { cpu: 100m, memory: 256Mi }

rollout:
  # Nodes to update concurrently, as a number or percentage. maxSurge applies with surge, maxUnavailable without.
  maxUnavailable: 1
  maxSurge: 1
  minReadySeconds: 0
  # How an edit of envoy.bootstrap or settings is applied.
  # hotRestart: in place, in all pods at about the same time (settings.jitter spreads them out).
  # roll: by replacing the pods node by node, with watch_config off. Cannot be used with existingConfigMap.
  onConfigChange: hotRestart

validation:
  # Runs `epochd validate` in the target Envoy image as a hook, so that an invalid bootstrap fails `helm upgrade` before
  # anything is applied. null validates upgrades, true also the first install, and false nothing. The hook's pod has
  # Envoy's arguments, environment and mounts, so the Secrets and ConfigMaps that those name must already exist.
  enabled: null
  # The hook fails after this time, which includes scheduling its pod and pulling the images.
  timeout: 90s
  # Names of the extraInitContainers to run first, because they write files that the bootstrap refers to.
  initContainers: []
  # A service mesh's sidecar would never exit, and so fail the hook.
  podAnnotations: { sidecar.istio.io/inject: "false", linkerd.io/inject: disabled }
  podLabels: {}
  # The default is small requests, and the limits of Envoy's container.
  resources: {}

helmTest:
  # Makes `helm test` check that every pod serves the release's bootstrap. While it runs, the test's service account
  # may list pods and exec into them in this namespace. Has no effect without hotRestart.enabled.
  enabled: true
  # How long to wait for the pods. Keep it below the --timeout of `helm test` (5m).
  timeout: 3m
  podAnnotations: {}
  resources: {}

serviceAccount:
  create: true
  name: ""
  annotations: {}

podDisruptionBudget:
  # `kubectl drain` ignores DaemonSet pods, so for those this only limits other kinds of eviction.
  enabled: false
  # Set one of these, as a number or a percentage. The default is minAvailable 1. For a DaemonSet, Kubernetes supports
  # only a number in minAvailable.
  minAvailable: null
  maxUnavailable: null

networkPolicy:
  # Cannot be combined with hostNetwork, where network policies do not apply.
  enabled: false
  # Lists of NetworkPolicyIngressRule and NetworkPolicyEgressRule. Without egress rules, all egress is allowed.
  ingress: []
  egress: []

metrics:
  # Serves epochd's GET /metrics over TCP. Requires hotRestart.enabled. null means the same as operator.enabled.
  enabled: null
  # http serves only the metrics, without authentication, and needs no Secret.
  # https serves the whole API, limited by the role of each key, and needs the `tls` and `keys` Secrets. The operator
  # generates those that are not set.
  scheme: https
  # 0.0.0.0 or [::]. With hostNetwork this listens on every address of the node. No container port is declared.
  address: 0.0.0.0
  # With hotRestart.slots, slot b listens on the next port.
  port: 9902
  tls:
    # A Secret of type kubernetes.io/tls, such as one from cert-manager. epochd reloads it when it changes.
    secretName: ""
    certKey: tls.crt
    keyKey: tls.key
  keys:
    # A Secret with the file of key hashes written by `epochd key create prometheus --role read --file keys`.
    secretName: ""
    key: keys
  podMonitor:
    # Creates a PodMonitor. Requires the Prometheus Operator's CRDs.
    enabled: false
    # Labels that match your Prometheus' podMonitorSelector, for example {release: prometheus}.
    labels: {}
    interval: 30s
    envoy:
      # Also scrapes Envoy's own metrics, through epochd, as the job NAMESPACE/NAME/envoy.
      enabled: true
      # Envoy has over 100 series for each cluster. Use these to drop the ones that you do not need.
      metricRelabelings: []
    authorization:
      # A Secret in this namespace with the API key that `epochd key create` printed.
      secretName: ""
      key: key
    # The PodMonitor's TLS settings: ca and cert ({secret: {name, key}} or {configMap: {name, key}}), keySecret ({name,
    # key}), serverName and insecureSkipVerify. caFile is not supported. Pods are scraped by IP address, so set
    # serverName to a name in the certificate.
    tlsConfig: {}
  prometheusRule:
    enabled: false
    labels: {}
    # Label matchers that select this release's metrics. The default uses namespace, app_kubernetes_io_name and
    # app_kubernetes_io_instance, which the PodMonitor adds.
    selector: ""
    # How long a pod may be not ready before the alert fires.
    notReadyFor: 2m
    # With the operator: how long a fleet's nodes may run different bootstraps or Envoy versions before the alert fires.
    # Set it longer than a full rollout takes.
    driftFor: 3h
    # URL of your copy of docs/reference/alerts.md. Each alert appends its name as an #anchor.
    runbookUrl: docs/reference/alerts.md
  dashboard:
    # Creates a ConfigMap for Grafana's dashboard sidecar. The dashboard shows all releases, so enable it in only one.
    enabled: false
    labels: { grafana_dashboard: "1" }
    annotations: {}

operator:
  # Deploys the operator, which rolls out each change to a canary node, then in waves, and stops at the first failure
  # (see docs/guides/fleet.md). The chart creates its EnvoyFleet. It queries the pods' API, so this also turns on
  # metrics.enabled, and hotRestart.slots where that is possible.
  enabled: false
  replicas: 2
  image:
    repository: epochd-operator
    # Defaults to the chart's appVersion.
    tag: ""
    digest: ""
    pullPolicy: IfNotPresent
  # Rollout settings for the release's EnvoyFleet: canary (default 1), canaryNodes, wave (25%), deadline (15m) and
  # recreate (false). The CRD is in crds/; see docs/guides/gitops.md for how to upgrade or skip it.
  fleet: {}
  # Restricts the operator's patches to this release's pods, epochd's annotations, slot images and the revision label.
  # Requires Kubernetes 1.30.
  admissionPolicy: true
  # Allows the operator to delete pods, which an EnvoyFleet with `recreate` requires.
  mayDeletePods: false
  # Only needed with your own Secrets. By default the operator generates the credentials in the Secret NAME-credentials.
  api:
    # The server name that the operator verifies in the metrics.tls certificate. Generated: NAME.NAMESPACE.svc.
    serverName: ""
    # Key of the CA certificate in the metrics.tls Secret. If the Secret lacks it, the certificate must be self-signed
    # or be followed by that of its issuer.
    caKey: ca.crt
    # A Secret with an API key that has the read role, as printed by `epochd key create`.
    key: { secretName: "", key: key }
  resources:
    requests: { cpu: 20m, memory: 128Mi }
  nodeSelector: {}
  tolerations: []
  affinity: {}
  priorityClassName: ""

podAnnotations: {}
podLabels: {}
nodeSelector: {}
tolerations: []
affinity: {}
# A constraint without a labelSelector selects the pods of this release.
topologySpreadConstraints: []
priorityClassName: ""
extraEnv: []
# Secrets and ConfigMaps to mount as directories, for example {secret: edge-certs, path: /etc/certs}. Envoy reloads
# files that it reads through SDS or watched_directory. Other files are applied by settings.watch_files.
mounts: []
extraVolumes: []
extraVolumeMounts: []
# Init containers that run after the chart's own and before Envoy's container. Put a sidecar that Envoy depends on here,
# with `restartPolicy: Always` and a `startupProbe` (Kubernetes 1.29): a new pod then starts Envoy, and takes over from
# the old pod, only after that probe has passed. See docs/guides/kubernetes.md.
extraInitContainers: []
# Containers that start together with Envoy's. Envoy does not wait for them.
extraContainers: []
# More manifests for the release, as objects or strings. They are rendered as templates. Use a string if a template
# action has quoted text with spaces, which Helm may wrap in an object.
extraObjects: []
