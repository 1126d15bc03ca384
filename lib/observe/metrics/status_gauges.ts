// Owns: what is so now of each service, as Prometheus gauges. Must not: count.

import client from "prom-client";
import type { Role } from "../../core/model/fact.ts";
import type { ServiceStatus } from "../../core/status/status.ts";

const ROLES: readonly Role[] = ["child", "newest", "predecessor"];
const PHASES: readonly ServiceStatus["phase"][] = [
  "idle",
  "starting",
  "serving",
  "replacing",
  "pausing",
  "stopping",
  "joining",
  "handing_over",
  "superseded",
  "standing_by",
  "ended",
];

export interface StatusSources {
  /** What is so now, asked at each scrape. */
  readonly status: () => Readonly<Record<string, ServiceStatus>>;
  /** Of predecessors, by service; asks Envoy, bounded. */
  readonly connectionsDraining: () => Promise<Readonly<Record<string, number>>>;
}

/** Adds them to a registry; each is asked at each scrape. */
export function addStatusGauges(registry: client.Registry, { status, connectionsDraining }: StatusSources): void {
  const gauge = (
    name: string,
    help: string,
    labels: readonly string[],
    collect: (metric: client.Gauge) => void | Promise<void>,
  ): void => {
    new client.Gauge({
      name,
      help,
      labelNames: ["service", ...labels],
      registers: [registry],
      collect() {
        this.reset();
        return collect(this);
      },
    });
  };
  const each = (set: (service: string, of: ServiceStatus) => void) => {
    for (const [service, of] of Object.entries(status())) set(service, of);
  };
  gauge("epochd_ready", "1 while the service is ready, else 0", [], (metric) => {
    each((service, { ready }) => metric.set({ service }, ready ? 1 : 0));
  });
  gauge("epochd_phase", "1 for the phase that the service is in, 0 for the others", ["phase"], (metric) => {
    each((service, { phase }) => PHASES.forEach((one) => metric.set({ service, phase: one }, one === phase ? 1 : 0)));
  });
  gauge(
    "epochd_standby_able",
    "Of a slot that stands by: 1 if it could take over, else 0",
    [],
    (metric) => {
      each((service, { phase, step }) => {
        if (phase === "standing_by") metric.set({ service }, step === "able" ? 1 : 0);
      });
    },
  );
  gauge("epochd_epoch", "Number of the newest serving epoch", ["envoy_version"], (metric) => {
    each((service, { epochs }) => {
      const newest = epochs.find(({ role }) => role === "newest");
      if (newest !== undefined) metric.set({ service, envoy_version: newest.version ?? "" }, newest.epoch);
    });
  });
  gauge("epochd_epochs", "Living Envoys by role: child (not LIVE yet), newest, predecessor (drains)", [
    "role",
  ], (metric) => {
    each((service, { epochs }) =>
      ROLES.forEach((role) => metric.set({ service, role }, epochs.filter((epoch) => epoch.role === role).length))
    );
  });
  gauge(
    "epochd_epoch_info",
    "Always 1, of the newest serving epoch: sha256 of its bootstrap and of its executable (empty until it is known)",
    ["bootstrap_digest", "executable_digest"],
    (metric) => {
      each((service, { epochs }) => {
        const newest = epochs.find(({ role }) => role === "newest");
        if (newest === undefined) return;
        const { bootstrapDigest, binaryDigest } = newest;
        const executable = binaryDigest.startsWith("stat:") ? "" : binaryDigest;
        metric.set({ service, bootstrap_digest: bootstrapDigest, executable_digest: executable }, 1);
      });
    },
  );
  gauge(
    "epochd_fleet_place",
    "The node's place in its fleet: 1 while it is held, 1 while it is kept after a failure",
    ["state"],
    (metric) => {
      each((service, { gate }) => {
        if (gate === undefined) return;
        for (const state of ["held", "kept"]) metric.set({ service, state }, gate.place === state ? 1 : 0);
      });
    },
  );
  gauge("epochd_trigger_waiting_seconds", "For how long a trigger has waited for its turn, by what it waits for", [
    "reason",
  ], (metric) => {
    each((service, { waiting }) => {
      if (waiting?.reason !== undefined) metric.set({ service, reason: waiting.reason }, waiting.forMs / 1000);
    });
  });
  gauge("epochd_listeners", "Active listeners of the newest epoch", [], (metric) => {
    each((service, { loaded }) => loaded && metric.set({ service }, loaded.listeners));
  });
  gauge("epochd_clusters", "Active clusters of the newest epoch", [], (metric) => {
    each((service, { loaded }) => loaded && metric.set({ service }, loaded.clusters));
  });
  gauge("epochd_control_plane_connected", "1 while the newest epoch is connected to its control plane", [], (
    metric,
  ) => {
    each((service, { loaded }) => {
      if (loaded?.controlPlane !== undefined) metric.set({ service }, loaded.controlPlane.connected ? 1 : 0);
    });
  });
  gauge(
    "epochd_rejected_subscriptions",
    "xDS subscriptions whose last update the newest epoch rejected: handoffs are refused",
    [],
    (metric) => {
      each((service, { loaded }) => loaded && metric.set({ service }, loaded.rejected.length));
    },
  );
  gauge(
    "epochd_connections_draining",
    "Downstream connections that a predecessor still holds: what is left at its parent shutdown time is cut",
    [],
    async (metric) => {
      for (const [service, count] of Object.entries(await connectionsDraining())) {
        metric.set({ service }, count);
      }
    },
  );
  gauge(
    "epochd_refused_contents",
    "Refused bootstraps and executables that epochd does not try again by itself",
    [],
    (metric) => {
      each((service, { refused }) => metric.set({ service }, refused.length));
    },
  );
}
