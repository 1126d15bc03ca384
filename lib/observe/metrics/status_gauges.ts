import client from "prom-client";
import type { Role } from "../../core/model/fact.ts";
import type { DrainingStatus, ServiceStatus } from "../../core/status/status.ts";
import { SYNC_STATES } from "../../core/desired/sync.ts";

const ROLES: readonly Role[] = ["child", "newest", "predecessor", "aborted"];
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

/** The gauges that have a series for each draining epoch: name, help, and the value unless it is unknown. */
const DRAINING_GAUGES: readonly [string, string, (epoch: DrainingStatus) => number | undefined][] = [
  ["age_seconds", "How long the epoch has been draining", ({ drainingForMs }) => drainingForMs / 1000],
  ["deadline_seconds", "Time left until the draining epoch is terminated", ({ endsInMs }) => endsInMs / 1000],
  ["connections", "Open connections of the draining epoch. Absent if unknown", ({ connections }) => connections],
  ["memory_bytes", "Heap memory of the draining epoch. Absent if unknown", ({ memoryBytes }) => memoryBytes],
];

export interface StatusSources {
  /** Returns the current status of each service. Called on every scrape. */
  readonly status: () => Readonly<Record<string, ServiceStatus>>;
}

/** Registers gauges for the current state of each service. Their values are computed on every scrape. */
export function addStatusGauges(registry: client.Registry, { status }: StatusSources): void {
  const gauge = (
    name: string,
    help: string,
    labels: readonly string[],
    collect: (metric: client.Gauge) => void,
  ): void => {
    new client.Gauge({
      name,
      help,
      labelNames: ["service", ...labels],
      registers: [registry],
      collect() {
        this.reset();
        collect(this);
      },
    });
  };
  const forEachService = (set: (service: string, of: ServiceStatus) => void) => {
    for (const [service, of] of Object.entries(status())) set(service, of);
  };
  gauge("epochd_ready", "1 if the service is ready, otherwise 0", [], (metric) => {
    forEachService((service, { ready }) => metric.set({ service }, ready ? 1 : 0));
  });
  gauge("epochd_admin_silent", "1 while the serving Envoy's admin does not respond, otherwise 0", [], (metric) => {
    forEachService((service, { isAdminSilent }) => metric.set({ service }, isAdminSilent ? 1 : 0));
  });
  gauge("epochd_epoch_stalled", "1 while the serving Envoy leaves connections waiting, otherwise 0", [], (metric) => {
    forEachService((service, { isStalled }) => metric.set({ service }, isStalled ? 1 : 0));
  });
  gauge(
    "epochd_sync_state",
    "1 for the service's sync status, 0 for the other states. Absent on standby",
    ["state"],
    (metric) => {
      forEachService((service, { sync }) => {
        for (const state of sync ? SYNC_STATES : []) metric.set({ service, state }, state === sync?.state ? 1 : 0);
      });
    },
  );
  gauge("epochd_phase", "1 for the service's current phase, 0 for the other phases", ["phase"], (metric) => {
    forEachService((service, { phase }) =>
      PHASES.forEach((one) => metric.set({ service, phase: one }, one === phase ? 1 : 0))
    );
  });
  gauge(
    "epochd_standby_able",
    "1 if this standby slot passed preflight and can take over, otherwise 0",
    [],
    (metric) => {
      forEachService((service, { phase, step }) => {
        if (phase === "standing_by") metric.set({ service }, step === "able" ? 1 : 0);
      });
    },
  );
  gauge("epochd_epoch", "Restart epoch of the serving Envoy", ["envoy_version"], (metric) => {
    forEachService((service, { epochs }) => {
      const newest = epochs.find(({ role }) => role === "newest");
      if (newest !== undefined) metric.set({ service, envoy_version: newest.version ?? "" }, newest.epoch);
    });
  });
  gauge(
    "epochd_epochs",
    "Running Envoy processes by role: child (starting), newest (serving) or predecessor (draining)",
    [
      "role",
    ],
    (metric) => {
      forEachService((service, { epochs }) =>
        ROLES.forEach((role) => metric.set({ service, role }, epochs.filter((epoch) => epoch.role === role).length))
      );
    },
  );
  gauge(
    "epochd_epoch_info",
    "Always 1; the labels give the sha256 of the serving Envoy's bootstrap and binary (empty until computed)",
    ["bootstrap_digest", "executable_digest"],
    (metric) => {
      forEachService((service, { epochs }) => {
        const newest = epochs.find(({ role }) => role === "newest");
        if (newest === undefined) return;
        const { bootstrapDigest, binaryDigest } = newest;
        const executable = binaryDigest.startsWith("stat:") ? "" : binaryDigest;
        metric.set({ service, bootstrap_digest: bootstrapDigest, executable_digest: executable }, 1);
      });
    },
  );
  gauge("epochd_trigger_waiting_seconds", "How long the queued hot restart has been waiting, by reason", [
    "reason",
  ], (metric) => {
    forEachService((service, { waiting }) => {
      if (waiting?.reason !== undefined) metric.set({ service, reason: waiting.reason }, waiting.forMs / 1000);
    });
  });
  gauge("epochd_listeners", "Active listeners of the serving Envoy", [], (metric) => {
    forEachService((service, { loaded }) => loaded && metric.set({ service }, loaded.listeners));
  });
  gauge("epochd_clusters", "Active clusters of the serving Envoy", [], (metric) => {
    forEachService((service, { loaded }) => {
      if (loaded?.clusters !== undefined) metric.set({ service }, loaded.clusters);
    });
  });
  gauge("epochd_control_plane_connected", "1 if the serving Envoy is connected to its control plane, otherwise 0", [], (
    metric,
  ) => {
    forEachService((service, { loaded }) => {
      if (loaded?.controlPlane !== undefined) metric.set({ service }, loaded.controlPlane.connected ? 1 : 0);
    });
  });
  gauge(
    "epochd_rejected_subscriptions",
    "xDS subscriptions whose last update the serving Envoy rejected; hot restarts are refused while this is above 0",
    [],
    (metric) => {
      forEachService((service, { loaded }) => loaded && metric.set({ service }, loaded.rejected.length));
    },
  );
  gauge(
    "epochd_connections_draining",
    "Open connections of all draining epochs, whichever supervisor started them. Absent if unknown",
    [],
    (metric) => {
      forEachService((service, { draining }) => {
        const total = draining.reduce((sum, { connections = NaN }) => sum + connections, 0);
        if (!Number.isNaN(total)) metric.set({ service }, total);
      });
    },
  );
  for (const [name, help, read] of DRAINING_GAUGES) {
    gauge(`epochd_draining_epoch_${name}`, help, ["epoch"], (metric) => {
      forEachService((service, { draining }) => {
        for (const one of draining) {
          const value = read(one);
          if (value !== undefined) metric.set({ service, epoch: one.epoch }, value);
        }
      });
    });
  }
  gauge(
    "epochd_last_good_started",
    "1 while another plan serves because the desired one failed at the start, otherwise 0",
    [],
    (metric) => {
      forEachService((service, status) =>
        metric.set({ service }, status.refused.some(({ isAtStart }) => isAtStart) ? 1 : 0)
      );
    },
  );
}
