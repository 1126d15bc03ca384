/**
 * Types for an Envoy's xDS subscriptions and the updates that it has rejected.
 *
 * @module
 */

/** A discovery service, by Envoy's abbreviation. `other` stands for those that this version of epochd does not know. */
export type XdsType = "LDS" | "CDS" | "RDS" | "SRDS" | "VHDS" | "EDS" | "LEDS" | "SDS" | "ECDS" | "RTDS" | "other";

/** An xDS subscription, over any transport: gRPC, REST or a file. */
export interface Subscription {
  /** Its prefix in Envoy's statistics, for example `listener_manager.lds` or `http.ingress.rds.routes`. */
  readonly name: string;
  readonly type: XdsType;
  /** The name of the subscribed resource. Empty for LDS and CDS, which subscribe to all resources. */
  readonly resource: string;
  /** When this epoch last accepted an update, in Unix milliseconds. Absent until the first one. */
  readonly acceptedAtMs?: number;
  /** Absent if a `stats_matcher` hides the counters. */
  readonly updates?: UpdateCounts;
  /** Set if the subscription reads a file, and Envoy has accepted an update since that file last changed. */
  readonly hasAcceptedCurrentFile?: true;
  /** Set if the subscription covers many resources and each update carries only the changed ones (delta xDS). */
  readonly isDelta?: true;
  /** For a delta subscription that has rejected an update: the loaded resources. Absent if they are unknown. */
  readonly versions?: ResourceVersions;
  /**
   * The loaded resources whose latest update was rejected. Envoy reports them for listeners only. Empty if it rejected
   * only resources that it has never loaded.
   */
  readonly rejectedNames?: readonly string[];
  /** Envoy's error message for the first rejected listener. */
  readonly why?: string;
  /**
   * For a starting Envoy: the time left until it serves without this resource, and its whole `initial_fetch_timeout`.
   */
  readonly givesUp?: { readonly inMs: number; readonly ofMs: number };
}

/** The update counters of a subscription. During a drain, Envoy adds the predecessor's increments to them. */
export interface UpdateCounts {
  readonly accepted: number;
  /** Over gRPC, one invalid resource counts as a rejection in every subscription of its type (Envoy 1.38 to 1.40). */
  readonly rejected: number;
  /** Update attempts without a counted outcome. With delta xDS, this grows only where the invalid resource belongs. */
  readonly aborted: number;
  /**
   * For ECDS and SDS: a counter that grows when new content takes effect. Envoy counts an invalid filter or certificate
   * as accepted when it is sent a second time (1.38.3 and 1.40.0).
   */
  readonly applied?: number;
}

/** Maps resource names to an opaque value that changes whenever Envoy loads different content. */
export type ResourceVersions = Readonly<Record<string, string>>;

/** A rejected update that still stands: Envoy serves an older version, which a new epoch could not fetch. */
export interface Rejection {
  /** The name of the subscription. */
  readonly subscription: string;
  /** The subscription's `acceptedAtMs` when this record was last updated. */
  readonly acceptedAtMs?: number;
  readonly why?: string;
  /** If set, the rejection stands until the subscription's `applied` counter exceeds this value. */
  readonly applied?: number;
  /** For a delta subscription: which resources may be the rejected ones. Absent if its resources are unknown. */
  readonly suspects?: Suspects;
}

/** The resources of a delta subscription whose latest version Envoy may have rejected. */
export interface Suspects {
  readonly names: readonly string[];
  /** How many of them can have been rejected at most. */
  readonly count: number;
  /** All resources of the subscription when this record was last updated. */
  readonly versions: ResourceVersions;
}

/** What a supervisor publishes about its epoch's rejected updates, because only it has the history of the counters. */
export interface RejectionRecord {
  readonly rejections: readonly Rejection[];
  /** The sum of the rejection counters at its last poll. A higher sum means that a newer record will follow. */
  readonly rejectedUpdates: number;
}
