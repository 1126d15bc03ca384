/**
 * The fixture for one drop meter scenario: ports, upstreams, certificates, the bootstrap and a symlink to Envoy.
 *
 * @module
 */
import { freeBaseId, removeSharedMemory } from "../../tests/support/envoy/base_ids.ts";
import { makeAuthority, makeCertificate } from "../../tests/support/certificates.ts";
import { envoyPath, type EnvoyVersion } from "../../tests/support/envoy/envoys.ts";
import { freePorts } from "../../tests/support/ports.ts";
import { type TempDir, tempDir } from "../../tests/support/tempdir.ts";
import { startUpstream } from "../../tests/support/traffic/upstream.ts";
import { type MeterPorts, writeMeterBootstrap } from "./bootstrap.ts";
import type { Endpoints } from "./request_loop.ts";
import { startGrpcUpstream, startTcpEcho, startUdpEcho } from "./upstreams.ts";

export interface MeterFixture extends AsyncDisposable {
  readonly directory: TempDir;
  readonly endpoints: Endpoints;
  readonly adminPort: number;
  readonly baseId: number;
  readonly bootstrapPath: string;
  /** Symlink to the Envoy binary to run. `install` points it at another version. */
  readonly envoyPath: string;
  install(version: EnvoyVersion): void;
}

const NAMES = [
  "admin",
  "http",
  "tls",
  "quic",
  "tcp",
  "udp",
  "upstream",
  "grpcUpstream",
  "tcpUpstream",
  "udpUpstream",
] as const satisfies readonly (keyof MeterPorts)[];

export async function createMeterFixture(version: EnvoyVersion): Promise<MeterFixture> {
  const free = freePorts(NAMES.length);
  const ports = Object.fromEntries(NAMES.map((name, at) => [name, free[at]!])) as Record<keyof MeterPorts, number>;
  const baseId = freeBaseId();
  await using opened = new AsyncDisposableStack();
  const directory = opened.use(tempDir());
  opened.defer(() => removeSharedMemory(baseId));
  opened.use(startUpstream(ports.upstream));
  opened.use(await startGrpcUpstream(ports.grpcUpstream));
  opened.use(startTcpEcho(ports.tcpUpstream));
  opened.use(await startUdpEcho(ports.udpUpstream));
  const authorityPath = makeAuthority(directory).certPath;
  const certificate = makeCertificate(directory, "server", { altNames: "IP:127.0.0.1,DNS:localhost" });
  const bootstrapPath = writeMeterBootstrap(directory.at("envoy.yaml"), ports, certificate);
  const link = directory.at("envoy");
  const install = (next: EnvoyVersion) => {
    Deno.symlinkSync(envoyPath(next), `${link}.new`);
    Deno.renameSync(`${link}.new`, link);
  };
  install(version);
  const { http, tls, quic, tcp, udp } = ports;
  const authority = Deno.readTextFileSync(authorityPath);
  const endpoints = { hostname: "127.0.0.1", http, tls, quic, tcp, udp, authority, authorityPath };
  const everything = opened.move();
  return {
    directory,
    endpoints,
    adminPort: ports.admin,
    baseId,
    bootstrapPath,
    envoyPath: link,
    install,
    [Symbol.asyncDispose]: () => everything.disposeAsync(),
  };
}
