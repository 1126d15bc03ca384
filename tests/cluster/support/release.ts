/**
 * Installs and operates the Helm chart on the test cluster, using locally built images.
 *
 * @module
 */
import { join } from "node:path";
import { projectDir } from "../../../tools/toolchain.ts";
import { bootstrapText } from "../../support/envoy/bootstrap.ts";
import type { EnvoyVersion } from "../../support/envoy/envoys.ts";
import { envoyImage, epochdImage, operatorImage, writeImageArchives } from "../../support/images.ts";
import { tempDir } from "../../support/tempdir.ts";
import { type Cluster, type CommandResult, NODE_ADDRESS } from "./cluster.ts";

export const chartDir: string = join(projectDir, "charts/epochd");
export const UPSTREAM_PORT = 18_080;
export const LISTEN_PORT = 10_000;
export const ADMIN_PORT = 9_901;

/** The chart values that install a fleet from the images of {@link writeChartImageArchives}. */
export const FLEET_VALUES_PATH: string = join(projectDir, "tests/cluster/fleet.yaml");

/** Helm flags that select those images, without the operator. */
export const IMAGE_FLAGS: readonly string[] = ["-f", FLEET_VALUES_PATH, "--set", "operator.enabled=false"];

/** Returns the first YAML block under a heading of the Kubernetes guide. */
export function readGuideValues(heading: string): string {
  const section = Deno.readTextFileSync(join(projectDir, "docs/guides/kubernetes.md")).split(`## ${heading}\n`)[1]!;
  return /```yaml\n([^]*?) *```/.exec(section)![1]!;
}

/** Writes archives of the Envoy, epochd and operator images that the chart uses, and returns their paths. */
export async function writeChartImageArchives(
  versions: readonly EnvoyVersion[],
  directory: string,
): Promise<string[]> {
  const envoys = await Promise.all(versions.map((version) => envoyImage(version, `localhost/envoy:${version}`)));
  const own = [await epochdImage("localhost/epochd:test"), await operatorImage("localhost/epochd-operator:test")];
  return await writeImageArchives([...envoys, ...own], directory);
}

/**
 * Returns a bootstrap that responds to `/direct` itself and proxies all other paths to the upstream on node1. Every
 * response has `generation` in its `x-generation` header.
 */
export function buildChartBootstrap(generation: string, listenPort = LISTEN_PORT): string {
  return bootstrapText({
    adminPort: ADMIN_PORT,
    listenPort,
    listenAddress: "0.0.0.0",
    upstreamPort: UPSTREAM_PORT,
    generation,
    change: (bootstrap) => {
      const [cluster] = bootstrap.static_resources.clusters;
      cluster.load_assignment.endpoints[0].lb_endpoints[0].endpoint.address.socket_address.address = NODE_ADDRESS;
    },
  });
}

export interface ReleaseValues {
  readonly generation: string;
  readonly envoyVersion: EnvoyVersion;
  readonly listenPort?: number;
  readonly set?: Readonly<Record<string, string | number | boolean>>;
}

export class HelmRelease {
  /** @param container The container in which `exec` runs commands. */
  constructor(
    readonly cluster: Cluster,
    readonly namespace: string,
    readonly name: string,
    readonly container = "envoy",
  ) {}

  /** Installs or upgrades the release and waits for the rollout. Throws with helm's error output on failure. */
  async installOrUpgradeAndWait(values: ReleaseValues, ...more: string[]): Promise<void> {
    const result = await this.tryInstallOrUpgrade(values, ...more);
    if (result.code !== 0) throw new Error(`helm upgrade failed: ${result.stderr}`);
    await this.waitForRollout();
  }

  /**
   * Waits for the DaemonSet's rollout. `helm --wait` is not enough: it allows maxUnavailable, so on one node it returns
   * immediately.
   */
  async waitForRollout(): Promise<void> {
    await this.cluster.kubectl("-n", this.namespace, "rollout", "status", `ds/${this.name}`, "--timeout=180s");
  }

  async tryInstallOrUpgrade(values: ReleaseValues, ...more: string[]): Promise<CommandResult> {
    await using directory = tempDir();
    const bootstrap = directory.write("envoy.yaml", buildChartBootstrap(values.generation, values.listenPort));
    const settings = {
      "envoy.image.repository": "localhost/envoy",
      "envoy.image.tag": values.envoyVersion,
      "envoy.image.pullPolicy": "Never",
      "epochd.image.repository": "localhost/epochd",
      "epochd.image.tag": "test",
      "epochd.image.pullPolicy": "Never",
      "settings.concurrency": 1,
      ...values.set,
    };
    return await this.cluster.tryHelm(
      ...[
        "upgrade",
        "--install",
        this.name,
        chartDir,
        "-n",
        this.namespace,
        "--set-file",
        `envoy.bootstrap=${bootstrap}`,
      ],
      ...Object.entries(settings).flatMap(([key, value]) => ["--set", `${key}=${value}`]),
      ...more,
    );
  }

  /** Patches the bootstrap ConfigMap directly, bypassing helm, as `kubectl edit` would. */
  async editBootstrap(bootstrap: string): Promise<void> {
    const patch = JSON.stringify({ data: { "envoy.yaml": bootstrap } });
    await this.cluster.kubectl("-n", this.namespace, "patch", "configmap", `${this.name}-bootstrap`, "-p", patch);
  }

  async exec(pod: string, ...command: string[]): Promise<CommandResult> {
    return await this.cluster.tryKubectl("-n", this.namespace, "exec", pod, "-c", this.container, "--", ...command);
  }

  /** Runs `epochd status --json` in the pod and returns the status of its only service. */
  // deno-lint-ignore no-explicit-any
  async fetchEpochdStatus(pod: string): Promise<any> {
    const { code, stdout, stderr } = await this.exec(pod, "epochd", "status", "--json");
    if (code !== 0) throw new Error(`epochd status in ${pod} exited with ${code}: ${stderr}`);
    return JSON.parse(stdout).services.envoy;
  }

  async readPodLog(pod: string, ...more: string[]): Promise<string> {
    return await this.cluster.kubectl("-n", this.namespace, "logs", pod, "-c", this.container, ...more);
  }

  async uninstall(): Promise<void> {
    await this.cluster.helm("uninstall", this.name, "-n", this.namespace, "--wait");
  }
}
