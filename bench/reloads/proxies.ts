/**
 * Runs epochd, nginx and HAProxy with equivalent configurations: one worker that proxies HTTP to one upstream, and
 * names the configuration in the response header `x-generation`.
 *
 * @module
 */
import { writeBootstrap } from "../../tests/support/envoy/bootstrap.ts";
import { envoyPath, NEWEST_ENVOY } from "../../tests/support/envoy/envoys.ts";
import { startEpochd } from "../../tests/support/epochd.ts";
import { LoggedProcess } from "../../tests/support/logged_process.ts";
import { freePort } from "../../tests/support/ports.ts";
import type { TempDir } from "../../tests/support/tempdir.ts";
import { unpackDebianPackages } from "./debian_packages.ts";

export interface ProxySetup {
  readonly directory: TempDir;
  readonly listenPort: number;
  readonly upstreamPort: number;
  /** The number of changes that will follow. */
  readonly changes: number;
}

export interface RunningProxy extends AsyncDisposable {
  /** Writes the configuration with another generation, and sends the signal that reloads it. */
  change(generation: string): void;
}

export interface Proxy {
  readonly name: string;
  /** Starts the proxy with generation `0`. */
  start(setup: ProxySetup): RunningProxy;
}

/** The default of `max_draining_epochs`. */
export const DEFAULT_DRAINING_EPOCHS = 3;

/** epochd with its default settings, except for a higher `max_draining_epochs` if the changes need it. */
export const EPOCHD: Proxy = {
  name: `epochd, Envoy ${NEWEST_ENVOY}`,
  start({ directory, listenPort, upstreamPort, changes }) {
    const options = { listenPort, upstreamPort, adminPort: freePort() };
    const write = (generation: string) => writeBootstrap(directory.at("envoy.yaml"), { ...options, generation });
    const limit = changes > DEFAULT_DRAINING_EPOCHS ? ["--max-draining-epochs", String(changes)] : [];
    const epochd = startEpochd({
      envoyPath: envoyPath(),
      bootstrapPath: write("0"),
      directory,
      program: "dist",
      usesDefaultTimes: true,
      extraArguments: ["--no-watch-config", ...limit],
    });
    return {
      change(generation) {
        write(generation);
        epochd.signal("SIGHUP");
      },
      [Symbol.asyncDispose]: () => epochd[Symbol.asyncDispose](),
    };
  },
};

/** Returns Debian's nginx and HAProxy, and downloads them at the first call. */
export async function prepareOtherProxies(): Promise<readonly Proxy[]> {
  const { root, environment } = await unpackDebianPackages(["haproxy", "nginx"]);
  const define = async (
    name: string,
    signal: Deno.Signal,
    args: (path: string) => readonly string[],
    render: (setup: ProxySetup, generation: string) => string,
  ): Promise<Proxy> => {
    const program = `${root}/usr/sbin/${name.toLowerCase()}`;
    const { stdout, stderr } = await new Deno.Command(program, { args: ["-v"], env: environment }).output();
    const version = /\d+\.\d+\.\d+/.exec(new TextDecoder().decode(stdout.length > 0 ? stdout : stderr))?.[0];
    return {
      name: `${name} ${version}`,
      start(setup) {
        const write = (generation: string) => setup.directory.write("proxy.conf", render(setup, generation));
        const process = new LoggedProcess([program, ...args(write("0"))], { name, environment });
        return {
          change(generation) {
            write(generation);
            process.signal(signal);
          },
          async [Symbol.asyncDispose]() {
            process.signal("SIGTERM");
            await process.exit;
          },
        };
      },
    };
  };
  return [
    await define("nginx", "SIGHUP", (path) => ["-e", "stderr", "-c", path], renderNginxConfig),
    await define("HAProxy", "SIGUSR2", (path) => ["-W", "-db", "-f", path], renderHaproxyConfig),
  ];
}

function renderNginxConfig({ directory, listenPort, upstreamPort }: ProxySetup, generation: string): string {
  const modules = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
  return `daemon off;
pid ${directory.at("nginx.pid")};
error_log stderr;
events {}
http {
  access_log off;
  ${modules.map((name) => `${name}_temp_path ${directory.at(name)};`).join("\n  ")}
  server {
    listen 127.0.0.1:${listenPort};
    add_header x-generation ${generation};
    location / {
      proxy_pass http://127.0.0.1:${upstreamPort};
      proxy_http_version 1.1;
      proxy_buffering off;
    }
  }
}
`;
}

function renderHaproxyConfig({ listenPort, upstreamPort }: ProxySetup, generation: string): string {
  return `global
  nbthread 1
  maxconn 1000
listen main
  mode http
  timeout connect 5s
  timeout client 1m
  timeout server 1m
  bind 127.0.0.1:${listenPort}
  http-response set-header x-generation ${generation}
  server upstream 127.0.0.1:${upstreamPort}
`;
}
