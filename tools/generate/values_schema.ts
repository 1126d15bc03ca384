/**
 * Generates charts/epochd/values.schema.json. The `settings` part is derived from the schema of `epochd run`.
 *
 * @module
 */
import * as z from "zod";
import { durationPattern } from "../../lib/base/duration.ts";
import { apiFields, logFields, metricsFields, upgradeFields } from "../../lib/config/fields/schema.ts";
import { serviceFields } from "../../lib/settings/service_schema.ts";
import { chartSettings } from "./chart_settings.ts";

type Schema = Readonly<Record<string, unknown>>;

const text: Schema = { type: "string" };
const nonEmptyText: Schema = { type: "string", minLength: 1 };
const flag: Schema = { type: "boolean" };
const orNull = (schema: Schema): Schema => ({ ...schema, type: [schema.type, "null"].flat() });
/** A flag whose default, null, depends on other values or on the operation. */
const derivedFlag = orNull(flag);
const duration: Schema = { type: "string", pattern: durationPattern.source };
const port: Schema = { type: "integer", minimum: 1, maximum: 65535 };
const anything: Schema = {};
const list = (items: Schema): Schema => ({ type: "array", items });
const map: Schema = { type: "object" };
const stringMap: Schema = { type: "object", additionalProperties: { type: "string" } };
const atLeast = (minimum: number): Schema => ({ type: "integer", minimum });
const countOrPercent: Schema = {
  anyOf: [{ type: "integer", minimum: 1 }, { type: "string", pattern: "^[1-9][0-9]?%$|^100%$" }],
};

/** By default all properties are required except nullable ones, because Helm removes a key that the user sets to null. */
function strictObject(
  properties: Record<string, Schema>,
  required = Object.keys(properties).filter((key) => ![properties[key]!.type].flat().includes("null")),
): Schema {
  return { type: "object", additionalProperties: false, required, properties };
}

const imageParts: Record<string, Schema> = {
  repository: nonEmptyText,
  tag: text,
  digest: { type: "string", pattern: "^(sha256:[0-9a-f]{64})?$" },
  pullPolicy: { enum: ["Always", "IfNotPresent", "Never"] },
};
const image = strictObject(imageParts);
const partialImage = strictObject(imageParts, []);
const container: Schema = {
  type: "object",
  required: ["name", "image"],
  properties: { name: { type: "string", pattern: "^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$" }, image: nonEmptyText },
};
const hostPath: Schema = { type: "string", pattern: "^(/.+)?$" };
const disruptionLimit = (minimum: number) =>
  orNull({ type: ["integer", "string"], minimum, pattern: "^([1-9]?[0-9]|100)%$" });
const scheduling = { nodeSelector: stringMap, tolerations: list(map), affinity: map, priorityClassName: text };
const securityContext: Schema = { type: "object", properties: { runAsUser: atLeast(0), runAsGroup: atLeast(0) } };

export function generateValuesSchema(): string {
  const values = strictObject({
    enabled: flag,
    nameOverride: text,
    fullnameOverride: text,
    kind: { enum: ["DaemonSet", "Deployment"] },
    replicas: orNull({ type: ["integer", "string"], minimum: 0, maxLength: 0 }),
    autoscaling: strictObject({
      enabled: flag,
      minReplicas: atLeast(1),
      maxReplicas: atLeast(1),
      targetCPUUtilizationPercentage: orNull(atLeast(0)),
      metrics: list(map),
      behavior: map,
    }),
    service: buildServiceSchema(),
    hotRestart: strictObject({
      enabled: flag,
      slots: derivedFlag,
      crossPod: flag,
      surge: flag,
      stateHostPath: hostPath,
      shmHostPath: hostPath,
    }),
    settings: buildSettingsSchema(),
    terminationGracePeriodSeconds: atLeast(1),
    envoy: strictObject({
      image,
      slots: strictObject({ a: partialImage, b: partialImage }),
      path: nonEmptyText,
      args: list({ type: ["string", "number"] }),
      existingConfigMap: text,
      configMapKey: nonEmptyText,
      bootstrap: text,
    }),
    epochd: strictObject({ image, initResources: map, volumeSizeLimit: nonEmptyText }),
    imagePullSecrets: list(map),
    hostNetwork: flag,
    dnsPolicy: { enum: ["", "ClusterFirst", "ClusterFirstWithHostNet", "Default", "None"] },
    dnsConfig: map,
    ports: list(map),
    readinessProbe: strictObject({
      periodSeconds: atLeast(1),
      timeoutSeconds: atLeast(1),
      failureThreshold: atLeast(1),
      maxAge: zodToJsonSchemaConstraints(serviceFields.watchdog),
    }),
    plainReadinessProbe: map,
    shareProcessNamespace: flag,
    podSecurityContext: { ...securityContext, required: ["runAsUser", "runAsGroup"] },
    securityContext,
    lifecycle: map,
    resources: map,
    rollout: strictObject({
      maxUnavailable: countOrPercent,
      maxSurge: countOrPercent,
      minReadySeconds: atLeast(0),
      onConfigChange: { enum: ["hotRestart", "roll"] },
    }),
    validation: strictObject({
      enabled: derivedFlag,
      timeout: duration,
      initContainers: list(text),
      podLabels: stringMap,
      podAnnotations: stringMap,
      resources: map,
    }),
    helmTest: strictObject({
      enabled: flag,
      timeout: duration,
      podAnnotations: stringMap,
      resources: map,
    }),
    serviceAccount: strictObject({ create: flag, name: text, annotations: stringMap }),
    podDisruptionBudget: strictObject({
      enabled: flag,
      minAvailable: disruptionLimit(1),
      maxUnavailable: disruptionLimit(0),
    }),
    networkPolicy: strictObject({ enabled: flag, ingress: list(map), egress: list(map) }),
    metrics: buildMetricsSchema(),
    operator: strictObject({
      enabled: flag,
      replicas: atLeast(1),
      image,
      fleet: strictObject({
        canary: countOrPercent,
        canaryNodes: list(nonEmptyText),
        wave: countOrPercent,
        deadline: duration,
        recreate: flag,
      }, []),
      admissionPolicy: flag,
      mayDeletePods: flag,
      api: strictObject({
        serverName: text,
        caKey: nonEmptyText,
        key: strictObject({ secretName: text, key: nonEmptyText }),
      }),
      resources: map,
      ...scheduling,
    }),
    podAnnotations: stringMap,
    podLabels: stringMap,
    ...scheduling,
    topologySpreadConstraints: list(map),
    extraEnv: list(map),
    mounts: list({
      anyOf: [
        strictObject({ secret: nonEmptyText, path: nonEmptyText }),
        strictObject({ configMap: nonEmptyText, path: nonEmptyText }),
      ],
    }),
    extraVolumes: list(map),
    extraVolumeMounts: list(map),
    extraInitContainers: list(container),
    extraContainers: list(container),
    extraObjects: list({ type: ["object", "string"] }),
    // Helm passes a parent chart's global values to every subchart.
    global: anything,
  }, ["securityContext", "service", "autoscaling"]);
  const comment = "Generated by tools/generate.ts from lib/config; edit that.";
  return JSON.stringify({ $schema: "http://json-schema.org/draft-07/schema#", $comment: comment, ...values });
}

function buildServiceSchema(): Schema {
  const trafficPolicy: Schema = { enum: ["", "Cluster", "Local"] };
  const servicePort = strictObject({
    name: text,
    port,
    targetPort: { ...port, type: ["integer", "string"] },
    nodePort: port,
    protocol: { enum: ["TCP", "UDP", "SCTP"] },
    appProtocol: text,
  }, ["port"]);
  return strictObject({
    enabled: flag,
    labels: stringMap,
    annotations: stringMap,
    // The rest is copied into the Service's spec.
    type: { enum: ["ClusterIP", "NodePort", "LoadBalancer"] },
    ports: { ...list(servicePort), minItems: 1 },
    allocateLoadBalancerNodePorts: flag,
    clusterIP: text,
    clusterIPs: list(text),
    externalIPs: list(text),
    externalTrafficPolicy: trafficPolicy,
    healthCheckNodePort: port,
    internalTrafficPolicy: trafficPolicy,
    ipFamilies: list(text),
    ipFamilyPolicy: text,
    loadBalancerClass: text,
    loadBalancerIP: text,
    loadBalancerSourceRanges: list(text),
    publishNotReadyAddresses: flag,
    sessionAffinity: text,
    sessionAffinityConfig: map,
    trafficDistribution: text,
  }, ["enabled", "labels", "type", "ports"]);
}

function buildMetricsSchema(): Schema {
  const prometheusDuration: Schema = { type: "string", pattern: "^([0-9]+(ms|[smhdwy]))+$" };
  const keyRef = strictObject({ name: nonEmptyText, key: nonEmptyText });
  const secretOrConfigMap: Schema = {
    anyOf: [strictObject({ secret: keyRef }), strictObject({ configMap: keyRef })],
  };
  return strictObject({
    enabled: derivedFlag,
    scheme: { enum: ["http", "https"] },
    address: nonEmptyText,
    port,
    tls: strictObject({ secretName: text, certKey: nonEmptyText, keyKey: nonEmptyText }),
    keys: strictObject({ secretName: text, key: nonEmptyText }),
    podMonitor: strictObject({
      enabled: flag,
      labels: stringMap,
      interval: prometheusDuration,
      envoy: strictObject({ enabled: flag, metricRelabelings: list(map) }),
      authorization: strictObject({ secretName: text, key: nonEmptyText }),
      // The Prometheus Operator's SafeTLSConfig, which has no file paths.
      tlsConfig: strictObject({
        ca: secretOrConfigMap,
        cert: secretOrConfigMap,
        keySecret: keyRef,
        serverName: nonEmptyText,
        insecureSkipVerify: flag,
      }, []),
    }),
    prometheusRule: strictObject({
      enabled: flag,
      labels: stringMap,
      selector: text,
      notReadyFor: prometheusDuration,
      driftFor: prometheusDuration,
      runbookUrl: nonEmptyText,
    }),
    dashboard: strictObject({ enabled: flag, labels: stringMap, annotations: stringMap }),
  });
}

function buildSettingsSchema(): Schema {
  const sections = {
    service: serviceFields,
    api: apiFields,
    metrics: metricsFields,
    upgrade: upgradeFields,
    log: logFields,
  };
  const properties: Record<string, Schema> = {};
  for (const [name, { section, field }] of chartSettings) {
    const schema = (sections[section] as Readonly<Record<string, z.core.$ZodType>>)[field.key]!;
    properties[name] = { description: field.description, ...zodToJsonSchemaConstraints(schema) };
  }
  return strictObject(properties, ["base_id", "drain_time"]);
}

/** Converts a setting's input type to JSON Schema, keeping only the validation keywords. */
function zodToJsonSchemaConstraints(schema: z.core.$ZodType): Schema {
  const { anyOf, type, pattern, enum: choices, minimum, maximum, minLength, items } = z.toJSONSchema(schema, {
    io: "input",
    target: "draft-7",
    unrepresentable: "any",
  });
  const kept = { anyOf, type, pattern, enum: choices, minimum, maximum, minLength, items };
  return Object.fromEntries(Object.entries(kept).filter(([, value]) => value !== undefined));
}
