/**
 * A test fixture with a real API server, simulated nodes, the chart's RBAC rules and policies, and compiled operators.
 *
 * @module
 */
import { dirname, join } from "node:path";
import { parseAllDocuments } from "yaml";
import { sha256 } from "../../lib/base/content.ts";
import { compile, distDir } from "../../tools/compile.ts";
import { projectDir } from "../../tools/toolchain.ts";
import { renderChart } from "../chart/helm.ts";
import { kubectlPath } from "../cluster/support/binaries.ts";
import { type Certificate, makeCertificate } from "../support/certificates.ts";
import { type CommandResult, epochdCommand } from "../support/epochd.ts";
import type { Flaw } from "../support/fleet_world.ts";
import { freePort, freePortPair } from "../support/ports.ts";
import { until, type UntilOptions } from "../support/until.ts";
import { ApiServer } from "./api_server.ts";
import { KEY, SERVER_NAME, SimulatedNodes } from "./simulated_nodes.ts";

export const FLEET = "/apis/epochd.dev/v1alpha1/namespaces/edge/envoyfleets/edge";
const ACCOUNT = "/CN=system:serviceaccount:edge:edge-epochd-operator";
/** The nodes' initial bootstrap, as the chart renders it. */
export const INITIAL_BOOTSTRAP = "one\n";
const WAIT_OPTIONS: UntilOptions = { timeoutMs: 120_000, everyMs: 200 };

export class OperatorFixture implements AsyncDisposable {
  /** The running operator processes, by leader election identity. */
  readonly #operators = new Map<string, Deno.ChildProcess>();
  /** The listen port of every operator started so far, including killed ones. */
  readonly ports: number[] = [];

  private constructor(
    readonly api: ApiServer,
    readonly nodes: SimulatedNodes,
    readonly account: Certificate,
    /** `spec.expected` of the EnvoyFleet that the chart renders. */
    readonly expected: object,
  ) {}

  /**
   * Starts the API server and `count` simulated nodes. `flaws` maps a bootstrap text or an image name to how it fails.
   */
  static async start(count: number, flaws: Readonly<Record<string, Flaw>> = {}): Promise<OperatorFixture> {
    await compile();
    const api = await ApiServer.start();
    try {
      const admin = api.directory.at("admin.conf");
      const values = [
        "-f",
        `${projectDir}/tests/chart/values/operator.yaml`,
        "--set",
        `envoy.bootstrap=${INITIAL_BOOTSTRAP.trim()}`,
      ];
      const { code, stdout, stderr } = await renderChart("--namespace", "edge", "--include-crds", ...values);
      if (code !== 0) throw new Error(stderr);
      const documents = parseAllDocuments(stdout).map((document) => document.toJS()).filter((one) => one?.kind);
      const apply = async (objects: readonly unknown[]) => {
        const done = await api.kubectl(
          admin,
          ["apply", "-f", "-"],
          objects.map((one) => JSON.stringify(one)).join("\n"),
        );
        if (done.code !== 0) throw new Error(done.stderr);
      };
      await apply([{ apiVersion: "v1", kind: "Namespace", metadata: { name: "edge" } }]);
      await apply(documents.filter(({ kind }) => kind !== "Deployment" && kind !== "EnvoyFleet"));
      await api.kubectl(admin, ["wait", "--for=condition=Established", "crd/envoyfleets.epochd.dev"]);
      const set = await api.request("GET", "/apis/apps/v1/namespaces/edge/daemonsets/edge-epochd");
      const port = freePortPair();
      const known = Object.entries(flaws).map(([what, flaw]) =>
        [what.includes("/") ? what : digestOf(what), flaw] as const
      );
      const nodes = await SimulatedNodes.start(
        api,
        port,
        count,
        set.spec.template,
        digestOf(INITIAL_BOOTSTRAP),
        new Map(known),
      );
      // Write these files only once, so that a starting operator never reads them half written.
      api.directory.write("read.key", KEY);
      api.writeKubeconfig("operator");
      const account = makeCertificate(api.directory, "operator", { subject: ACCOUNT });
      return new OperatorFixture(
        api,
        nodes,
        account,
        documents.find(({ kind }) => kind === "EnvoyFleet").spec.expected,
      );
    } catch (error) {
      await api[Symbol.asyncDispose]();
      throw error;
    }
  }

  /** Creates an EnvoyFleet, with `spec` overriding the test defaults. */
  async createFleet(spec: Readonly<Record<string, unknown>> = {}, name = "edge"): Promise<void> {
    const wanted = { workload: { name: "edge-epochd" }, canary: 1, wave: 2, deadline: "1m", ...spec };
    const object = { apiVersion: "epochd.dev/v1alpha1", kind: "EnvoyFleet", metadata: { name }, spec: wanted };
    await this.api.request("POST", FLEET.slice(0, -"/edge".length), object);
  }

  async patchSpec(spec: Readonly<Record<string, unknown>>): Promise<void> {
    await this.api.request("PATCH", FLEET, { spec }, "application/merge-patch+json");
  }

  async editBootstrap(text: string): Promise<void> {
    const path = "/api/v1/namespaces/edge/configmaps/edge-epochd-bootstrap";
    await this.api.request("PATCH", path, { data: { "envoy.yaml": text } }, "application/merge-patch+json");
    this.nodes.deliverBootstrap(digestOf(text));
  }

  async setDaemonSetEnvoyImage(image: string): Promise<void> {
    const containers = ["envoy-a", "envoy-b"].map((name) => ({ name, image }));
    const path = "/apis/apps/v1/namespaces/edge/daemonsets/edge-epochd";
    const body = { spec: { template: { spec: { containers } } } };
    await this.api.request("PATCH", path, body, "application/strategic-merge-patch+json");
  }

  startOperator(identity: string): Deno.ChildProcess {
    const key = this.api.directory.at("read.key");
    const port = freePort();
    this.ports.push(port);
    const child = new Deno.Command(join(distDir, "epochd-operator"), {
      args: [
        ...["--namespace", "edge", "--identity", identity, "--owner", "edge-epochd-operator"],
        ...[
          "--lease",
          "edge-epochd-operator",
          "--kubeconfig",
          this.api.directory.at("operator.conf"),
          "--api-port",
          `${this.nodes.port}`,
        ],
        ...["--api-server-name", SERVER_NAME, "--api-ca", this.api.directory.at("ca.crt"), "--api-key", key],
        ...["--listen", `127.0.0.1:${port}`],
      ],
      cwd: projectDir,
      stdin: "null",
      stdout: "null",
      stderr: "inherit",
    }).spawn();
    this.#operators.set(identity, child);
    return child;
  }

  /** Kills the leading operator with SIGKILL and starts a replacement. */
  async killLeaderAndStartReplacement(): Promise<void> {
    const lease = "/apis/coordination.k8s.io/v1/namespaces/edge/leases/edge-epochd-operator";
    const leader = await until("a running operator is the leader", async () => {
      const { spec } = await this.api.request("GET", lease);
      return this.#operators.get(spec.holderIdentity) && spec.holderIdentity;
    }, WAIT_OPTIONS);
    const child = this.#operators.get(leader)!;
    this.#operators.delete(leader);
    child.kill("SIGKILL");
    await child.status;
    this.startOperator(`${leader}-next`);
  }

  /** Waits until the pods have been modified `count` more times. */
  async waitForPodChanges(count: number): Promise<void> {
    const versions = async () =>
      (await this.nodes.pods()).map(({ spec, metadata }) => JSON.stringify([spec, metadata?.annotations]));
    let before = await versions();
    for (let seen = 0; seen < count; seen++) {
      before = await until("a pod is changed", async () => {
        const now = await versions();
        return now.join() === before.join() ? undefined : now;
      }, WAIT_OPTIONS);
    }
  }

  /** Runs `epochd fleet ARGS` as the cluster admin. */
  async runFleetCommand(...args: string[]): Promise<Pick<CommandResult, "code" | "stdout" | "stderr">> {
    const [program, ...first] = epochdCommand();
    const env = { KUBECONFIG: this.api.directory.at("admin.conf"), PATH: dirname(kubectlPath) };
    const { code, stdout, stderr } = await new Deno.Command(program, {
      args: [...first, "fleet", ...args],
      env,
      stdin: "null",
    })
      .output();
    return { code, stdout: new TextDecoder().decode(stdout), stderr: new TextDecoder().decode(stderr) };
  }

  // deno-lint-ignore no-explicit-any
  async fetchEnvoyFleet(): Promise<any> {
    return await this.api.request("GET", FLEET);
  }

  // deno-lint-ignore no-explicit-any
  async fetchEnvoyFleetStatus(): Promise<any> {
    return (await this.fetchEnvoyFleet()).status;
  }

  // deno-lint-ignore no-explicit-any
  async waitForPhase(phase: string, where: (status: any) => boolean = () => true, options = WAIT_OPTIONS) {
    return await until(`the fleet is ${phase}`, async () => {
      const status = await this.fetchEnvoyFleetStatus();
      return status.phase === phase && where(status) ? status : undefined;
    }, options);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const child of this.#operators.values()) {
      try {
        child.kill("SIGKILL");
      } catch { /* The operator has already exited. */ }
      await child.status;
    }
    await this.nodes[Symbol.asyncDispose]();
    await this.api[Symbol.asyncDispose]();
  }
}

export const digestOf = sha256;
