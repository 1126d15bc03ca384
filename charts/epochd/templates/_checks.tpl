{{- /* Fails on combinations of values that Kubernetes would accept but that cannot work. Renders nothing. */ -}}
{{- define "epochd.checks" -}}
{{- $hot := .Values.hotRestart -}}
{{- $marginMs := 5000 -}}
{{- if eq (toString .Values.enabled) "false" -}}
{{- fail (printf "enabled=false has an effect only in a subchart: add `condition: %s.enabled` to the dependency in the parent's Chart.yaml" .Chart.Name) -}}
{{- end -}}
{{- if and $hot.surge (not $hot.crossPod) -}}
{{- fail "hotRestart.surge requires hotRestart.crossPod: without it, the new pod on a node cannot take over from the old one" -}}
{{- end -}}
{{- if and $hot.crossPod (not $hot.enabled) -}}
{{- fail "hotRestart.crossPod requires hotRestart.enabled" -}}
{{- end -}}
{{- if and $hot.crossPod (not .Values.hostNetwork) -}}
{{- fail "hotRestart.crossPod requires hostNetwork: a hot restart needs both Envoys in the same network namespace" -}}
{{- end -}}
{{- if $hot.slots -}}
{{- if not $hot.enabled -}}
{{- fail "hotRestart.slots requires hotRestart.enabled" -}}
{{- end -}}
{{- if or $hot.crossPod $hot.surge -}}
{{- fail "hotRestart.slots cannot be combined with crossPod or surge: a pod hands over either between its own containers or to another pod" -}}
{{- end -}}
{{- if .Values.hostNetwork -}}
{{- fail "hotRestart.slots cannot be combined with hostNetwork: a replacement pod would conflict with the old one on the node's network" -}}
{{- end -}}
{{- if .Values.ports -}}
{{- fail "ports must be empty with hotRestart.slots: two containers of a pod cannot declare the same port, and listeners work without a declaration. operator.enabled turns slots on unless hotRestart.slots is false" -}}
{{- end -}}
{{- if and .Values.metrics.enabled (eq (int .Values.metrics.port) 65535) -}}
{{- fail "metrics.port must be below 65535 with hotRestart.slots: slot b listens on the next port" -}}
{{- end -}}
{{- else if or .Values.envoy.slots.a .Values.envoy.slots.b -}}
{{- fail "envoy.slots requires hotRestart.slots: use envoy.image for a pod with one Envoy container" -}}
{{- end -}}
{{- if and (eq .Values.kind "Deployment") (or $hot.crossPod .Values.hostNetwork) -}}
{{- fail "kind Deployment cannot be combined with hostNetwork or hotRestart.crossPod: two of its pods may be scheduled on the same node" -}}
{{- end -}}
{{- if and .Values.hostNetwork .Values.ports -}}
{{- fail "ports must be empty with hostNetwork: a surge pod would stay Pending because the ports are taken, and listeners work without a declaration" -}}
{{- end -}}
{{- if and .Values.hostNetwork .Values.networkPolicy.enabled -}}
{{- fail "networkPolicy.enabled cannot be combined with hostNetwork: network policies do not apply to pods on the node's network" -}}
{{- end -}}
{{- if .Values.operator.enabled -}}
{{- if not (and $hot.enabled .Values.metrics.enabled (eq .Values.metrics.scheme "https")) -}}
{{- fail "operator.enabled requires hotRestart.enabled, and metrics.enabled with scheme https: the operator queries the pods' API" -}}
{{- end -}}
{{- if eq .Values.rollout.onConfigChange "roll" -}}
{{- fail "operator.enabled requires rollout.onConfigChange=hotRestart: with roll, Kubernetes itself replaces the pods" -}}
{{- end -}}
{{- if eq (toString .Values.settings.watch_config) "false" -}}
{{- fail "operator.enabled requires settings.watch_config: without it, no pod would apply an approved bootstrap" -}}
{{- end -}}
{{- if not .Values.operator.api.serverName -}}
{{- fail "operator.api.serverName is required with metrics.tls.secretName: the operator verifies this name in that certificate" -}}
{{- end -}}
{{- if not .Values.operator.api.key.secretName -}}
{{- fail "operator.api.key.secretName is required with metrics.keys.secretName: a Secret with an API key that has the read role. Unset both to have them generated" -}}
{{- end -}}
{{- if not .Values.metrics.keys.secretName -}}
{{- fail "metrics.keys.secretName is required with operator.api.key.secretName: a Secret with a keys file that lists that key. Unset both to have them generated" -}}
{{- end -}}
{{- end -}}
{{- $user := include "epochd.user" . | fromYaml -}}
{{- if and $user.runAsNonRoot (not $user.runAsUser) -}}
{{- fail "runAsUser 0 requires runAsNonRoot=false, in securityContext or podSecurityContext: kubelet would not start the containers" -}}
{{- end -}}
{{- if eq .Values.rollout.onConfigChange "roll" -}}
{{- if .Values.envoy.existingConfigMap -}}
{{- fail "rollout.onConfigChange=roll cannot be combined with envoy.existingConfigMap: the chart cannot detect edits to a ConfigMap that it does not manage" -}}
{{- end -}}
{{- if hasKey .Values.settings "watch_config" -}}
{{- fail "settings.watch_config must not be set with rollout.onConfigChange=roll, which turns it off" -}}
{{- end -}}
{{- end -}}
{{- if $hot.enabled -}}
{{- $drain := .Values.settings.drain_time -}}
{{- $parent := include "epochd.parentShutdownTime" . -}}
{{- $delay := .Values.settings.pre_drain_delay | default "0s" -}}
{{- $drainMs := int (include "epochd.ms" $drain) -}}
{{- $parentMs := int (include "epochd.ms" $parent) -}}
{{- $delayMs := int (include "epochd.ms" $delay) -}}
{{- $grace := int .Values.terminationGracePeriodSeconds -}}
{{- $graceMs := sub (mul 1000 $grace) $marginMs -}}
{{- if and $parent (ge $drainMs $parentMs) -}}
{{- fail (printf "settings.drain_time %s: must be less than settings.parent_shutdown_time (%s), or the old Envoy is shut down before it has drained" $drain $parent) -}}
{{- end -}}
{{- if and $parent (ge $parentMs $graceMs) -}}
{{- fail (printf "settings.parent_shutdown_time %s: must be less than terminationGracePeriodSeconds (%d) minus 5 s, or kubelet kills a predecessor that still drains" $parent $grace) -}}
{{- end -}}
{{- if ge $drainMs $graceMs -}}
{{- fail (printf "settings.drain_time %s: must be less than terminationGracePeriodSeconds (%d) minus 5 s, or kubelet kills Envoy while it drains" $drain $grace) -}}
{{- end -}}
{{- if ge (add $delayMs $drainMs) $graceMs -}}
{{- fail (printf "settings.pre_drain_delay %s: must be less than terminationGracePeriodSeconds (%d) minus settings.drain_time (%s) minus 5 s" $delay $grace $drain) -}}
{{- end -}}
{{- end -}}
{{- if eq (include "epochd.ms" .Values.validation.timeout) "0" -}}
{{- fail "validation.timeout must be greater than 0s" -}}
{{- end -}}
{{- include "epochd.checkService" . -}}
{{- include "epochd.checkScaling" . -}}
{{- include "epochd.checkContainers" . -}}
{{- include "epochd.checkMetrics" . -}}
{{- if $hot.surge -}}
{{- include "epochd.checkTransition" . -}}
{{- end -}}
{{- end }}

{{- define "epochd.checkService" -}}
{{- $service := .Values.service -}}
{{- if $service.enabled -}}
{{- if not (regexMatch "^[a-z][-a-z0-9]*$" (include "epochd.fullname" .)) -}}
{{- fail (printf "the name %s is not valid for a Service: it must start with a letter and have no dots. Set fullnameOverride, or service.enabled=false" (include "epochd.fullname" .)) -}}
{{- end -}}
{{- if and $service.externalTrafficPolicy (eq $service.type "ClusterIP") (not $service.externalIPs) -}}
{{- fail (printf "service.externalTrafficPolicy %s: requires service.type NodePort or LoadBalancer" $service.externalTrafficPolicy) -}}
{{- end -}}
{{- $names := list -}}
{{- range concat (list .Values) .Values.extraContainers .Values.extraInitContainers -}}
{{- range .ports -}}{{- $names = append $names .name -}}{{- end -}}
{{- end -}}
{{- range $at, $port := $service.ports -}}
{{- if and (not .name) (gt (len $service.ports) 1) -}}
{{- fail (printf "service.ports[%d].name is required, because the Service has several ports" $at) -}}
{{- end -}}
{{- if and (kindIs "string" .targetPort) (not (has .targetPort $names)) -}}
{{- fail (printf "service.ports[%d].targetPort %q: must be a number, or a name in `ports`; the Service would have no endpoints" $at .targetPort) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end }}

{{- define "epochd.checkScaling" -}}
{{- $isDaemonSet := eq .Values.kind "DaemonSet" -}}
{{- with .Values.autoscaling -}}
{{- if not .enabled -}}
{{- else if $isDaemonSet -}}
{{- fail "autoscaling.enabled requires kind Deployment" -}}
{{- else if gt (int .minReplicas) (int .maxReplicas) -}}
{{- fail (printf "autoscaling.minReplicas %d: must not exceed autoscaling.maxReplicas (%d)" (int .minReplicas) (int .maxReplicas)) -}}
{{- else if not (or .targetCPUUtilizationPercentage .metrics) -}}
{{- fail "autoscaling.enabled requires autoscaling.targetCPUUtilizationPercentage or autoscaling.metrics" -}}
{{- else if and .targetCPUUtilizationPercentage (not (or (($.Values.resources).requests).cpu (($.Values.resources).limits).cpu)) -}}
{{- fail "autoscaling.targetCPUUtilizationPercentage requires resources.requests.cpu, of which it is a percentage" -}}
{{- end -}}
{{- end -}}
{{- with .Values.podDisruptionBudget -}}
{{- $hasMax := not (kindIs "invalid" .maxUnavailable) -}}
{{- if not .enabled -}}
{{- else if and $hasMax .minAvailable -}}
{{- fail "podDisruptionBudget takes either minAvailable or maxUnavailable, not both" -}}
{{- else if and $isDaemonSet (or $hasMax (kindIs "string" .minAvailable)) -}}
{{- fail "podDisruptionBudget of a DaemonSet takes only a number in minAvailable: Kubernetes supports percentages and maxUnavailable only for kind Deployment" -}}
{{- end -}}
{{- end -}}
{{- end }}

{{- /* Checks the user's containers. The chart's names are reserved in every mode, so that a change of mode cannot clash. */ -}}
{{- define "epochd.checkContainers" -}}
{{- $reserved := list "install" "host-dirs" "envoy" "envoy-a" "envoy-b" "ready" -}}
{{- $seen := dict -}}
{{- range $field := list "extraInitContainers" "extraContainers" -}}
{{- range $at, $container := get $.Values $field -}}
{{- $where := printf "%s[%d]" $field $at -}}
{{- if has .name $reserved -}}
{{- fail (printf "%s.name %s: must not be one of the chart's container names (%s)" $where .name (join ", " $reserved)) -}}
{{- end -}}
{{- if hasKey $seen .name -}}
{{- fail (printf "%s.name %s: must be unique, but %s has the same name" $where .name (get $seen .name)) -}}
{{- end -}}
{{- $_ := set $seen .name $where -}}
{{- if and $.Values.hotRestart.surge .ports -}}
{{- fail (printf "%s.ports must be empty with hotRestart.surge: the new pod would stay Pending because the ports are taken" $where) -}}
{{- end -}}
{{- if and (eq $field "extraInitContainers") .restartPolicy (semverCompare "<1.29.0-0" $.Capabilities.KubeVersion.Version) -}}
{{- fail (printf "%s.restartPolicy requires Kubernetes 1.29, but the cluster has %s: the pod would never start" $where $.Capabilities.KubeVersion.Version) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- range .Values.validation.initContainers -}}
{{- if not (hasPrefix "extraInitContainers" (get $seen .)) -}}
{{- fail (printf "validation.initContainers %s: must be the name of one of extraInitContainers" .) -}}
{{- end -}}
{{- end -}}
{{- end }}

{{- define "epochd.checkMetrics" -}}
{{- $metrics := .Values.metrics -}}
{{- range $gate := list "podMonitor" "prometheusRule" "dashboard" -}}
{{- if and (get $metrics $gate).enabled (not $metrics.enabled) -}}
{{- fail (printf "metrics.%s.enabled requires metrics.enabled: without it, epochd's metrics are only reachable inside its pod" $gate) -}}
{{- end -}}
{{- end -}}
{{- if $metrics.enabled -}}
{{- if not .Values.hotRestart.enabled -}}
{{- fail "metrics.enabled requires hotRestart.enabled: the metrics come from epochd" -}}
{{- end -}}
{{- if hasKey .Values.settings "metrics_listen" -}}
{{- fail "settings.metrics_listen must not be set with metrics.enabled: use metrics.scheme=http instead" -}}
{{- end -}}
{{- if eq $metrics.scheme "http" -}}
{{- if or $metrics.tls.secretName $metrics.keys.secretName $metrics.podMonitor.authorization.secretName $metrics.podMonitor.tlsConfig -}}
{{- fail "metrics.scheme=http uses neither TLS nor API keys: remove the Secrets and podMonitor.tlsConfig, or use https" -}}
{{- end -}}
{{- else -}}
{{- if not $metrics.tls.secretName -}}
{{- fail "metrics.tls.secretName is required with metrics.scheme=https: a Secret with the certificate and private key. http needs none, but exposes the metrics to any client that can reach the port" -}}
{{- end -}}
{{- if not $metrics.keys.secretName -}}
{{- fail "metrics.keys.secretName is required with metrics.scheme=https: a Secret with a keys file. Create one with: epochd key create prometheus --role read --file keys" -}}
{{- end -}}
{{- range $key := list "api_listen" "api_tls_cert" "api_tls_key" "api_keys_file" -}}
{{- if hasKey $.Values.settings $key -}}
{{- fail (printf "settings.%s must not be set with metrics.enabled, which sets it" $key) -}}
{{- end -}}
{{- end -}}
{{- with $metrics.podMonitor -}}
{{- if .enabled -}}
{{- if not .authorization.secretName -}}
{{- fail "metrics.podMonitor.authorization.secretName is required: a Secret with the API key that Prometheus sends" -}}
{{- end -}}
{{- if not (or .tlsConfig.ca .tlsConfig.serverName .tlsConfig.insecureSkipVerify) -}}
{{- fail "metrics.podMonitor.tlsConfig needs ca, serverName or insecureSkipVerify: pods are scraped by IP address, which no public certificate covers" -}}
{{- end -}}
{{- if and $.Values.settings.api_client_ca (not (and .tlsConfig.cert .tlsConfig.keySecret)) -}}
{{- fail "metrics.podMonitor.tlsConfig needs cert and keySecret: settings.api_client_ca requires a client certificate" -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end }}

{{- /*
 * Fails if surge is enabled while a running pod cannot hand over, which would put two Envoys on the same ports. `helm
 * template` cannot query the cluster, so its users must follow this rule themselves.
 */ -}}
{{- define "epochd.checkTransition" -}}
{{- $identity := include "epochd.identity" . -}}
{{- $selector := include "epochd.selectorLabels" . | fromYaml -}}
{{- $others := list -}}
{{- range (lookup "v1" "Pod" .Release.Namespace "").items -}}
{{- $labels := .metadata.labels | default dict -}}
{{- $mine := true -}}
{{- range $key, $value := $selector -}}
{{- if ne (get $labels $key) $value -}}{{- $mine = false -}}{{- end -}}
{{- end -}}
{{- if and $mine (ne (get (.metadata.annotations | default dict) "epochd/identity") $identity) -}}
{{- $others = append $others .metadata.name -}}
{{- end -}}
{{- end -}}
{{- if $others -}}
{{- fail (printf "hotRestart.surge requires that every running pod can hand over, but %d cannot (%s). Upgrade with hotRestart.surge=false first, wait for that rollout to finish, then enable surge. Required epochd/identity annotation: %s" (len $others) (join ", " $others) $identity) -}}
{{- end -}}
{{- end }}
