import { getFromRemoteSupervisor, type RemoteAddress } from "../../api/client/remote.ts";
import { readTextSync } from "../../base/content.ts";
import { describeError, getErrorMessage } from "../../base/errors.ts";
import { type ListenAddress, parseListenAddress } from "../../settings/address.ts";
import { parseFirstServiceStatus, parseServiceStatuses } from "../../fleet/status_parser.ts";
import { containerStatusToNodeEntry, type Member } from "../../fleet/status.ts";

/** The flags of `epochd fleet status --hosts`. Each value is a file path. */
export interface HostsFlags {
  readonly hosts: string;
  readonly ca?: string;
  readonly key?: string;
  readonly cert?: string;
  readonly certKey?: string;
}

const REQUEST_TIMEOUT_MS = 5_000;
const MAX_CONCURRENT_REQUESTS = 16;

export type HostsResult = { readonly members: readonly Member[] } | { readonly problem: string };

/**
 * Queries the status of every supervisor in the hosts file. An unreachable one is listed with the state `silent`.
 * Returns a problem if a flag or file is invalid.
 */
export async function queryHosts(flags: HostsFlags): Promise<HostsResult> {
  const { cert, certKey, key } = flags;
  if ((cert === undefined) !== (certKey === undefined)) {
    return { problem: `${cert === undefined ? "--cert-key: expected --cert" : "--cert: expected --cert-key"} with it` };
  }
  if (cert === undefined && key === undefined) {
    return { problem: "--hosts: expected --key, or --cert and --cert-key: the API requires authentication" };
  }
  let login: Pick<RemoteAddress, "authority" | "key" | "certificate">;
  let hosts: readonly HostEntry[];
  try {
    hosts = parseHostsFile(readFileNamedByFlag("--hosts", flags.hosts));
    const pem = (flag: string, path: string) => readFileNamedByFlag(flag, path, /^-----BEGIN .+-----$/m, "PEM");
    login = {
      authority: flags.ca === undefined ? undefined : pem("--ca", flags.ca),
      key: key === undefined
        ? undefined
        : readFileNamedByFlag("--key", key, /^epochd_\S+$/, "a key as printed by epochd key create"),
      certificate: cert === undefined ? undefined : { cert: pem("--cert", cert), key: pem("--cert-key", certKey!) },
    };
  } catch (error) {
    return { problem: getErrorMessage(error) };
  }
  const members = new Array<readonly Member[]>(hosts.length);
  const next = hosts.entries();
  await Promise.all(Array.from({ length: MAX_CONCURRENT_REQUESTS }, async () => {
    for (const [at, { name, host, port }] of next) {
      const response = await getFromRemoteSupervisor(
        { ...login, host, port, serverName: host },
        "/v1/status",
        REQUEST_TIMEOUT_MS,
      );
      members[at] = response.kind === "ok"
        ? toFleetMembers(name, response.value)
        : [{ node: name, state: "silent", problem: response.why }];
    }
  }));
  return { members: members.flat() };
}

/**
 * Converts a supervisor's status into one row of the fleet table per service. The service is named only if there are
 * several.
 */
function toFleetMembers(node: string, status: unknown): readonly Member[] {
  const readings = parseServiceStatuses(status);
  if (readings.size < 2) return [{ node, ...containerStatusToNodeEntry(parseFirstServiceStatus(status), Date.now()) }];
  return [...readings].map(([service, reading]) => ({
    node,
    service,
    ...containerStatusToNodeEntry(reading, Date.now()),
  }));
}

interface HostEntry extends Pick<ListenAddress, "host" | "port"> {
  /** The `HOST:PORT` line from the hosts file. The port distinguishes two supervisors on one host. */
  readonly name: string;
}

function parseHostsFile(text: string): readonly HostEntry[] {
  const names = text.split("\n").map((line) => line.replace(/#.*/, "").trim()).filter((line) => line !== "");
  if (names.length === 0) throw new Error("--hosts: expected a line HOST:PORT for each supervisor, found none");
  return names.map((name) => {
    const address = parseListenAddress(name);
    if (address === undefined) throw new Error(`--hosts: ${name}: expected HOST:PORT`);
    return { name, host: address.host, port: address.port };
  });
}

function readFileNamedByFlag(flag: string, path: string, contentPattern = /^/, expected = ""): string {
  let text: string;
  try {
    text = readTextSync(path).trim();
  } catch (error) {
    throw new Error(`${flag} ${path}: ${describeError(error)}`);
  }
  if (!contentPattern.test(text)) throw new Error(`${flag} ${path}: expected ${expected}`);
  return text;
}
