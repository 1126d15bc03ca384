/**
 * A fake root file system (/proc, /sys, /dev/shm) in a temporary directory, for the tests of `epochd doctor`.
 *
 * It contains only a few baseline files, so a check cannot pass by reading the real machine.
 *
 * @module
 */

import { dirname } from "node:path";
import { type ServiceConfig, toServiceConfig } from "../../../lib/settings/service_config.ts";
import { serviceSchema } from "../../../lib/settings/service_schema.ts";
import type { EpochStatus } from "../../../lib/core/status/status.ts";
import type { CheckedService } from "../../../lib/doctor/check.ts";
import { type TempDir, tempDir } from "../../support/tempdir.ts";

export const ENVOY_PID = 812;
export const EPOCHD_PID = 700;

export interface FakeMachine extends AsyncDisposable {
  readonly dir: TempDir;
  write(path: string, content: string | Uint8Array): void;
  link(path: string, target: string): void;
  service(more?: Partial<CheckedService>, config?: Record<string, unknown>): CheckedService;
  /** Like `service`, but with a running supervisor whose epoch 4 is serving. */
  running(more?: Partial<CheckedService>, config?: Record<string, unknown>): CheckedService;
}

export function createFakeMachine(): FakeMachine {
  const dir = tempDir();
  const root = dir.path;
  const write = (path: string, content: string | Uint8Array) => {
    Deno.mkdirSync(dirname(`${root}${path}`), { recursive: true });
    if (typeof content === "string") Deno.writeTextFileSync(`${root}${path}`, content);
    else Deno.writeFileSync(`${root}${path}`, content);
  };
  const link = (path: string, target: string) => {
    Deno.mkdirSync(dirname(`${root}${path}`), { recursive: true });
    Deno.symlinkSync(target, `${root}${path}`);
  };
  Deno.mkdirSync(`${root}/dev/shm`, { recursive: true });
  write("/proc/net/unix", "");
  write("/proc/self/status", "Cpus_allowed_list:\t0-3\n");
  write("/proc/self/limits", "Max open files            20000                20000                files\n");
  link("/proc/self/ns/net", "net:[1]");
  const settings = (config: Record<string, unknown>): ServiceConfig =>
    toServiceConfig("edge", serviceSchema.parse({ envoy_config: "/none.yaml", base_id: 7, ...config }));
  const service: FakeMachine["service"] = (more = {}, config = {}) => ({
    service: "edge",
    config: settings(config),
    inPod: false,
    root,
    ...more,
  });
  return {
    dir,
    write,
    link,
    service,
    running: (more = {}, config = {}) =>
      service({
        supervisor: { pid: EPOCHD_PID, epochs: [makeEpochStatus(4, "newest")] },
        serving: {
          pid: ENVOY_PID,
          epoch: 4,
          admin: { kind: "tcp", host: "127.0.0.1", port: 9901 },
          identity: { epoch: 4, state: "LIVE", version: "x/1.40.0/y", hotRestartVersion: "11.104", concurrency: 2 },
        },
        ...more,
      }, config),
    [Symbol.asyncDispose]: () => dir[Symbol.asyncDispose](),
  };
}

export function makeEpochStatus(number: number, role: EpochStatus["role"]): EpochStatus {
  return {
    epoch: number,
    attempt: number,
    role,
    pid: ENVOY_PID,
    bootstrapDigest: "b",
    binaryDigest: "c",
    admin: "127.0.0.1:9901",
    ageMs: 1,
  };
}

/** Returns the contents of Envoy's hot restart shared memory segment. */
export function makeSegmentBytes({ initializing = false, layout = 11 } = {}): Uint8Array {
  const bytes = new Uint8Array(104);
  const view = new DataView(bytes.buffer);
  view.setBigUint64(0, 104n, true);
  view.setBigUint64(8, BigInt(layout), true);
  bytes[96] = initializing ? 1 : 0;
  return bytes;
}

/** Returns the line that /proc/net/unix shows for one of Envoy's hot restart sockets. */
export function makeProcNetUnixLine(baseId: number, socketIndex: number, inode = 99): string {
  return `0000: 00000002 00000000 00000000 0002 01 ${inode} @envoy_domain_socket_parent_${
    baseId * 10 + socketIndex
  }@@\n`;
}
