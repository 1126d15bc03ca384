/**
 * Runs a real kube-apiserver with etcd for tests, without nodes or controllers.
 *
 * @module
 */
import { kubectlPath } from "../cluster/support/binaries.ts";
import { type Certificate, makeAuthority, makeCertificate } from "../support/certificates.ts";
import { freePorts } from "../support/ports.ts";
import { type TempDir, tempDir } from "../support/tempdir.ts";
import { until } from "../support/until.ts";

const bin = kubectlPath.slice(0, kubectlPath.lastIndexOf("/"));

export class ApiServer implements AsyncDisposable {
  private constructor(
    readonly directory: TempDir,
    readonly url: string,
    private readonly client: Deno.HttpClient,
    private readonly children: readonly Deno.ChildProcess[],
  ) {}

  static async start(): Promise<ApiServer> {
    const directory = tempDir();
    const [port, etcdPort, peerPort] = freePorts(3) as [number, number, number];
    const { certPath: ca } = makeAuthority(directory);
    const serving = makeCertificate(directory, "server", { altNames: "IP:127.0.0.1" });
    const tokens = makeCertificate(directory, "tokens");
    const admin = makeCertificate(directory, "admin", { subject: "/O=system:masters/CN=admin" });
    const etcd = spawnWithLogFile(directory, "etcd", [
      ...["--name", "e", "--data-dir", directory.at("etcd"), "--unsafe-no-fsync", "--log-level", "error"],
      ...[
        "--listen-client-urls",
        `http://127.0.0.1:${etcdPort}`,
        "--advertise-client-urls",
        `http://127.0.0.1:${etcdPort}`,
      ],
      ...[
        "--listen-peer-urls",
        `http://127.0.0.1:${peerPort}`,
        "--initial-advertise-peer-urls",
        `http://127.0.0.1:${peerPort}`,
      ],
      ...["--initial-cluster", `e=http://127.0.0.1:${peerPort}`],
    ]);
    const server = spawnWithLogFile(directory, "kube-apiserver", [
      `--etcd-servers=http://127.0.0.1:${etcdPort}`,
      ...["--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", `--secure-port=${port}`],
      ...[`--tls-cert-file=${serving.certPath}`, `--tls-private-key-file=${serving.keyPath}`, `--client-ca-file=${ca}`],
      ...[`--service-account-key-file=${tokens.certPath}`, `--service-account-signing-key-file=${tokens.keyPath}`],
      ...["--service-account-issuer=https://kubernetes.default.svc", "--service-cluster-ip-range=10.96.0.0/16"],
      // Disable ServiceAccount admission, because no controller creates the pods' default service account.
      ...["--authorization-mode=RBAC", "--allow-privileged", "--disable-admission-plugins=ServiceAccount"],
    ]);
    const client = createHttpClient(directory, admin);
    const api = new ApiServer(directory, `https://127.0.0.1:${port}`, client, [server, etcd]);
    try {
      await until("the API server is ready", async () => {
        const response = await fetch(`${api.url}/readyz`, { client });
        await response.body?.cancel();
        return response.ok;
      }, { timeoutMs: 180_000, everyMs: 200 });
      api.writeKubeconfig("admin");
      return api;
    } catch (error) {
      await api[Symbol.asyncDispose]();
      throw error;
    }
  }

  /** Writes a kubeconfig for the user whose certificate is NAME.crt in the test directory, and returns its path. */
  writeKubeconfig(name: string): string {
    const file = (end: string) => this.directory.at(`${name}.${end}`);
    const authority = this.directory.at("ca.crt");
    return this.directory.write(
      `${name}.conf`,
      JSON.stringify({
        apiVersion: "v1",
        kind: "Config",
        clusters: [{ name: "test", cluster: { server: this.url, "certificate-authority": authority } }],
        users: [{ name, user: { "client-certificate": file("crt"), "client-key": file("key") } }],
        contexts: [{ name: "test", context: { cluster: "test", user: name, namespace: "edge" } }],
        "current-context": "test",
      }),
    );
  }

  /** Sends a request as the cluster admin and returns the JSON response. `type` is the content type, for patches. */
  // deno-lint-ignore no-explicit-any
  async request(method: string, path: string, body?: unknown, type?: string): Promise<any> {
    return await request(this.client, method, `${this.url}${path}`, body, type);
  }

  /** Sends a dry-run request as `user`. Returns "allowed", or the error message if it is rejected. */
  async dryRun(user: Certificate, method: string, path: string, body?: unknown): Promise<string> {
    const client = createHttpClient(this.directory, user);
    try {
      const type = "application/strategic-merge-patch+json";
      await request(client, method, `${this.url}${path}?dryRun=All`, body, type);
      return "allowed";
    } catch (error) {
      return String(error);
    } finally {
      client.close();
    }
  }

  /** Runs kubectl with the given kubeconfig file. */
  async kubectl(config: string, args: readonly string[], input?: string) {
    const child = new Deno.Command(kubectlPath, {
      args: ["--kubeconfig", config, "--cache-dir", this.directory.at("cache"), ...args],
      stdin: "piped",
      stdout: "piped",
      stderr: "piped",
    }).spawn();
    const writer = child.stdin.getWriter();
    if (input !== undefined) await writer.write(new TextEncoder().encode(input));
    await writer.close().catch(() => {});
    const { code, stdout, stderr } = await child.output();
    const text = (bytes: Uint8Array) => new TextDecoder().decode(bytes);
    return { code, stdout: text(stdout), stderr: text(stderr) };
  }

  /** Runs `act` while the API server is frozen with SIGSTOP. */
  async freezeDuring(act: () => Promise<void>): Promise<void> {
    const [{ pid }] = this.children as [Deno.ChildProcess];
    Deno.kill(pid, "SIGSTOP");
    try {
      await act();
    } finally {
      Deno.kill(pid, "SIGCONT");
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const child of this.children) {
      // Use SIGKILL, because a graceful shutdown of the API server takes a minute.
      child.kill("SIGKILL");
      await child.status;
    }
    this.client.close();
    await this.directory[Symbol.asyncDispose]();
  }
}

async function request(client: Deno.HttpClient, method: string, url: string, body: unknown, type = "application/json") {
  const init = body === undefined ? {} : { body: JSON.stringify(body), headers: { "content-type": type } };
  const response = await fetch(url, { method, client, ...init });
  const result = await response.json();
  if (!response.ok) throw new Error(`${method} ${url}: ${result.message}`);
  return result;
}

function createHttpClient(directory: TempDir, { certPath, keyPath }: Certificate): Deno.HttpClient {
  const [cert, key] = [Deno.readTextFileSync(certPath), Deno.readTextFileSync(keyPath)];
  return Deno.createHttpClient({ caCerts: [Deno.readTextFileSync(directory.at("ca.crt"))], cert, key });
}

function spawnWithLogFile(directory: TempDir, name: string, args: readonly string[]): Deno.ChildProcess {
  const log = directory.at(`${name}.log`);
  return new Deno.Command("sh", {
    args: ["-c", `exec "$0" "$@" > ${log} 2>&1`, `${bin}/${name}`, ...args],
    stdin: "null",
  }).spawn();
}
