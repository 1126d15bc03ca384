/**
 * Compares the pods of an `OnDelete` DaemonSet with its template, through the ControllerRevisions in which Kubernetes
 * keeps the template of every pod. A pod's own spec would also have whatever was injected into it.
 *
 * @module
 */

import type { V1ControllerRevision, V1Pod, V1PodTemplateSpec } from "@kubernetes/client-node";

/** The label by which the DaemonSet controller counts a pod as updated. */
export const REVISION_LABEL = "controller-revision-hash";

export interface Revision {
  readonly hash: string;
  readonly template: V1PodTemplateSpec;
}

/** Returns the revisions of the DaemonSet with this uid, the current one first. */
export function toRevisions(objects: readonly V1ControllerRevision[], uid: string | undefined): readonly Revision[] {
  return objects.filter(({ metadata }) => metadata?.ownerReferences?.some((owner) => owner.uid === uid))
    .toSorted((one, other) => other.revision - one.revision)
    .map(({ metadata, data }) => ({ hash: metadata!.labels![REVISION_LABEL]!, template: data.spec.template }));
}

/** Lists the fields of the current template that the pod lacks. The slots' images do not count: they can be patched. */
export function listTemplateDifferences(pod: V1Pod, revisions: readonly Revision[]): readonly string[] {
  const [current] = revisions;
  if (current === undefined) return [];
  const own = findOwnTemplate(pod, revisions);
  if (own === undefined) return [`metadata.labels.${REVISION_LABEL}`];
  return listDifferences(own, withSlotImagesOf(pod, current.template));
}

/**
 * Returns the revision that a pod matches in every field since its slots got other images, if its label names another.
 * Until the label is updated, `helm --wait` and Flux wait for the pod.
 */
export function findNewRevisionLabel(pod: V1Pod, revisions: readonly Revision[]): string | undefined {
  const own = findOwnTemplate(pod, revisions);
  const hash = own && revisions.find(({ template }) => listDifferences(own, template).length === 0)?.hash;
  return hash === pod.metadata?.labels?.[REVISION_LABEL] ? undefined : hash;
}

function findOwnTemplate(pod: V1Pod, revisions: readonly Revision[]): V1PodTemplateSpec | undefined {
  const revision = revisions.find(({ hash }) => hash === pod.metadata?.labels?.[REVISION_LABEL]);
  return revision && withSlotImagesOf(pod, revision.template);
}

function withSlotImagesOf({ spec }: V1Pod, template: V1PodTemplateSpec): V1PodTemplateSpec {
  const containers = template.spec!.containers.map((container) =>
    /^envoy-[ab]$/.test(container.name)
      ? { ...container, image: spec!.containers.find(({ name }) => name === container.name)?.image }
      : container
  );
  return { ...template, spec: { ...template.spec, containers } };
}

/** Returns the paths at which two JSON values differ. Null counts as absent, as it does in Kubernetes. */
function listDifferences(one: unknown, other: unknown, path = ""): readonly string[] {
  if (!isObject(one) || !isObject(other)) return (one ?? null) === (other ?? null) ? [] : [path];
  const paths = Object.keys({ ...one, ...other }).flatMap((key) => {
    const name = (other[key] as { readonly name?: string } | undefined)?.name;
    const step = !Array.isArray(one) ? `${path && "."}${key}` : name === undefined ? "" : `[${name}]`;
    return listDifferences(one[key], other[key], path + step);
  });
  return [...new Set(paths)];
}

const isObject = (value: unknown): value is Readonly<Record<string, unknown>> =>
  typeof value === "object" && value !== null;
