/**
 * Decides which resources a successor lacks, and whether the change explains that.
 *
 * `findLacking` needs only lists that are cheap to read, and usually finds nothing. Only otherwise does
 * `findUnexplained` need to know where each Envoy gets its resources.
 *
 * @module
 */

/** A resource that an Envoy can lack. `hosts` stands for the healthy hosts of the cluster `name`. */
export interface Resource {
  readonly kind: "listener" | "cluster" | "hosts" | "routes" | "secret" | "filter";
  readonly name: string;
}

/** What an Envoy can use at the moment. A list is absent if it could not be read. */
export interface LoadedResources {
  readonly listeners?: readonly { readonly name: string; readonly address: string }[];
  /** `pending` means that no host is healthy, but one has not had its first health check yet. */
  readonly clusters?: ReadonlyMap<string, "healthy" | "pending" | "none">;
  /** The route configurations from RDS that have a virtual host, or get them by VHDS. */
  readonly routes?: ReadonlySet<string>;
  readonly secrets?: ReadonlySet<string>;
  /** The filter configurations from ECDS. */
  readonly filters?: ReadonlySet<string>;
}

/** Where a resource comes from. */
export interface Source {
  /** `upstream` is for hosts that are listed in their cluster, and so depend only on DNS and health checks. */
  readonly kind: "file" | "control_plane" | "upstream";
  /** Equal in two Envoys if nothing that defines the source was edited. It can contain secrets. */
  readonly fingerprint: string;
}

/** The listeners from LDS, or the clusters from CDS. */
export interface Collection {
  readonly source: Source;
  /** Without those that Envoy loads on demand. */
  readonly names: ReadonlySet<string>;
  /** Whether the source is a file that has resources, all of which Envoy has loaded. */
  readonly isWholeFile: boolean;
}

/** Where an Envoy gets its resources. Static and on-demand resources do not appear. */
export interface ResourceOrigins {
  /** A fingerprint of what the user has set in `node`. */
  readonly node: string;
  readonly listeners?: Collection;
  readonly clusters?: Collection;
  /** The hosts, routes, secrets and filters that its listeners and clusters refer to, by `describeResource`. */
  readonly references: ReadonlyMap<string, readonly Source[]>;
  /** The resources that Envoy may still be loading although it is LIVE, by `describeResource`. */
  readonly loading: ReadonlySet<string>;
}

/** A lacking resource that the change does not explain. */
export interface Unexplained {
  readonly resource: Resource;
  /** How long the difference must last before it counts. */
  readonly graceMs: number;
}

/** How much later than the other an Envoy may get an update from the control plane, DNS or a health check. */
const UPDATE_GRACE_MS = 500;
/** How long a successor may take for a resource that it is still loading. It is Envoy's default DNS timeout. */
const LOADING_GRACE_MS = 5_000;

const LABELS: Readonly<Record<Resource["kind"], string>> = {
  listener: "listener",
  cluster: "cluster",
  hosts: "healthy hosts in cluster",
  routes: "route configuration",
  secret: "secret",
  filter: "filter configuration",
};

/** Returns a text that identifies the resource, for example `listener ingress`. */
export function describeResource({ kind, name }: Resource): string {
  return `${LABELS[kind]} ${name}`;
}

/** Returns what the predecessor has and the successor lacks. A list that either one does not have is skipped. */
export function findLacking(predecessor: LoadedResources, successor: LoadedResources): readonly Resource[] {
  const compare = (kind: Resource["kind"], list: "routes" | "secrets" | "filters") =>
    [...predecessor[list] ?? []].filter((name) => successor[list]?.has(name) === false).map((name) => ({ kind, name }));
  return [
    ...findLackingListeners(predecessor, successor),
    ...compare("routes", "routes"),
    ...compare("secret", "secrets"),
    ...compare("filter", "filters"),
    ...findLackingClusters(predecessor, successor),
  ];
}

/** A listener with a new name replaces the one that had its address. Each Envoy gives an unnamed one a random name. */
function findLackingListeners({ listeners: before }: LoadedResources, { listeners: after }: LoadedResources) {
  if (before === undefined || after === undefined) return [];
  const [oldNames, newNames] = [new Set(before.map(({ name }) => name)), new Set(after.map(({ name }) => name))];
  const renamed = new Set(after.filter(({ name }) => !oldNames.has(name)).map(({ address }) => address));
  return before.filter(({ name, address }) => !newNames.has(name) && !renamed.has(address))
    .map(({ name }): Resource => ({ kind: "listener", name }));
}

function findLackingClusters({ clusters: before }: LoadedResources, { clusters: after }: LoadedResources) {
  if (before === undefined || after === undefined) return [];
  // Envoy lists its clusters in random order.
  return [...before].sort(([a], [b]) => a < b ? -1 : 1).flatMap(([name, hosts]): Resource[] => {
    if (!after.has(name)) return [{ kind: "cluster", name }];
    return hosts === "healthy" && after.get(name) !== "healthy" ? [{ kind: "hosts", name }] : [];
  });
}

/** Returns the lacking resources that no edit explains: neither of the resource, nor of its source, nor of `node`. */
export function findUnexplained(
  lacking: readonly Resource[],
  predecessor: ResourceOrigins,
  successor: ResourceOrigins,
): readonly Unexplained[] {
  return lacking.flatMap((resource) => {
    const source = findUnchangedSource(resource, predecessor, successor);
    // Only a control plane sees the node.
    if (source === undefined || (source.kind === "control_plane" && predecessor.node !== successor.node)) return [];
    if (successor.loading.has(describeResource(resource))) return [{ resource, graceMs: LOADING_GRACE_MS }];
    // A file has changed before the successor started, so the predecessor has had time to read it.
    return [{ resource, graceMs: source.kind === "file" ? 0 : UPDATE_GRACE_MS }];
  });
}

/** Returns the source that gave the predecessor a resource, if the successor should have got it from there too. */
function findUnchangedSource(resource: Resource, before: ResourceOrigins, after: ResourceOrigins): Source | undefined {
  if (resource.kind === "listener" || resource.kind === "cluster") {
    const list = resource.kind === "listener" ? "listeners" : "clusters";
    const [old, current] = [before[list], after[list]];
    // A resource that was taken out of a file which is otherwise intact has been edited.
    if (!old?.names.has(resource.name) || current === undefined || current.isWholeFile) return undefined;
    return old.source.fingerprint === current.source.fingerprint ? current.source : undefined;
  }
  const key = describeResource(resource);
  const old = before.references.get(key) ?? [];
  return after.references.get(key)?.find(({ fingerprint }) => old.some((one) => one.fingerprint === fingerprint));
}
