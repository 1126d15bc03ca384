/**
 * Tests the renewal of certificates and of other files that the bootstrap references.
 *
 * @module
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:tls";
import { makeAuthority, makeCertificate } from "../../support/certificates.ts";
import type { Json } from "../../support/envoy/listeners.ts";
import { freePort } from "../../support/ports.ts";
import type { TempDir } from "../../support/tempdir.ts";
import { fetchOnce } from "../../support/traffic/http_client.ts";
import { until } from "../../support/until.ts";
import { run, SHORT_DRAIN, waitForCheck } from "../desired/helpers.ts";
import { assertNoFailures, createFixture, findEvents, waitForHandoff } from "../fixture.ts";

const API = "type.googleapis.com/envoy.extensions";
const WATCHED = { ...SHORT_DRAIN, extraArguments: ["--watch-files"] };

/** Issues a certificate into a new directory, and points the symlink `link` to that by a rename. */
function publishCertificate(directory: TempDir, link: string, name: string): void {
  Deno.mkdirSync(directory.at(name));
  makeCertificate(directory, `${name}/tls`, { subject: `/CN=${name}` });
  Deno.symlinkSync(directory.at(name), directory.at(`${link}.new`));
  Deno.renameSync(directory.at(`${link}.new`), directory.at(link));
}

async function waitForCertificate(port: number, name: string): Promise<void> {
  await until(`the certificate ${name} is served`, async () => {
    const socket = connect({ host: "127.0.0.1", port, rejectUnauthorized: false });
    try {
      await once(socket, "secureConnect");
      return socket.getPeerCertificate().subject.CN === name;
    } finally {
      socket.destroy();
    }
  }, { everyMs: 100 });
}

Deno.test("without watch_files a renewed certificate is a warning, and turning it on applies that", async () => {
  await using fixture = createFixture();
  const [{ directory }, port] = [fixture, freePort()];
  makeAuthority(directory);
  publishCertificate(directory, "live", "one");
  const tls = { port, certificatePath: directory.at("live/tls.crt"), privateKeyPath: directory.at("live/tls.key") };
  fixture.editBootstrap({ tls });
  const epochd = await fixture.start(SHORT_DRAIN);
  const traffic = fixture.startTraffic();
  publishCertificate(directory, "live", "two");
  assert.match(await waitForCheck(epochd, 1), /live\/tls\.\w+ has changed/);
  assert.match((await epochd.command("doctor")).stdout, /warn +sync +\S+live\/tls\.\w+ has changed/);
  await waitForCertificate(port, "one");
  await run(epochd, "config", "set", "services.envoy.watch_files=true", "--no-persist");
  await waitForCertificate(port, "two");
  await waitForCheck(epochd, 0);
  assertNoFailures(await traffic.stop());
});

Deno.test("a change that inotify missed is not pending after the restart that has loaded it", async () => {
  await using fixture = createFixture();
  const bodyPath = fixture.directory.write("body", "one");
  // A write through another link causes no event in the watched directory, like one from another NFS client.
  Deno.mkdirSync(fixture.directory.at("other"));
  Deno.linkSync(bodyPath, fixture.directory.at("other/body"));
  fixture.editBootstrap({ bodyPath });
  const epochd = await fixture.start(SHORT_DRAIN);
  fixture.directory.write("other/body", "second");
  await run(epochd, "restart");
  await epochd.waitForEvent("referenced_file_changed");
  await waitForCheck(epochd, 0);
});

Deno.test("an SDS certificate needs a handoff after a swap of its directory, but not after kubelet's", async () => {
  await using fixture = createFixture();
  const [{ directory }, port] = [fixture, freePort()];
  makeAuthority(directory);
  Deno.mkdirSync(directory.at("volume"));
  Deno.symlinkSync("volume", directory.at("live"));
  publishCertificate(directory, "volume/..data", "one");
  const [certificate_chain, private_key] = ["tls.crt", "tls.key"].map((name) => {
    Deno.symlinkSync(`..data/${name}`, directory.at(`volume/${name}`));
    return { filename: directory.at(`live/${name}`) };
  });
  const secret = { "@type": `${API}.transport_sockets.tls.v3.Secret`, name: "server_cert" };
  const resources = [{ ...secret, tls_certificate: { certificate_chain, private_key } }];
  fixture.editBootstrap({ tlsSecret: { port, sdsPath: directory.write("sds.json", JSON.stringify({ resources })) } });
  const epochd = await fixture.start(WATCHED);
  await epochd.waitForEvent("referenced_files_watched");
  publishCertificate(directory, "volume/..data", "two");
  await waitForCertificate(port, "two");
  await waitForCheck(epochd, 0);
  assert.deepEqual(findEvents(epochd, "referenced_file_changed"), []);
  publishCertificate(directory, "live", "three");
  await waitForCertificate(port, "three");
});

Deno.test("a new proto_descriptor is applied, also if epochd cannot parse the bootstrap", async () => {
  await using fixture = createFixture({ bootstrapName: "envoy.json" });
  const field = (number: number, value: string) => String.fromCharCode(number << 3 | 2, value.length) + value;
  // A FileDescriptorSet for `service S { rpc METHOD(M) returns (M); }`.
  const writeDescriptor = (method: string) => {
    const service = field(1, "S") + field(2, field(1, method) + field(2, ".M") + field(3, ".M"));
    const file = field(1, "s.proto") + field(4, field(1, "M")) + field(6, service);
    return fixture.directory.write("api.pb", field(1, file));
  };
  const typed_config = {
    "@type": `${API}.filters.http.grpc_json_transcoder.v3.GrpcJsonTranscoder`,
    proto_descriptor: writeDescriptor("Old"),
    services: ["S"],
    auto_mapping: true,
    request_validation_options: { reject_unknown_method: true },
  };
  const change = ({ static_resources: { listeners } }: Json) =>
    listeners[0].filter_chains[0].filters[0].typed_config.http_filters.unshift({ name: "transcoder", typed_config });
  const path = fixture.editBootstrap({ change });
  Deno.writeTextFileSync(path, Deno.readTextFileSync(path).replace(/\}\s*$/, ",}"));
  const epochd = await fixture.start(WATCHED);
  await epochd.waitForEvent("bootstrap_unparsed");
  const isUnknown = async () =>
    /Could not resolve/.test((await fetchOnce(fixture.listener, { method: "POST", path: "/S/New" })).body);
  assert.ok(await isUnknown());
  writeDescriptor("New");
  await waitForHandoff(epochd, 1);
  await until("the new method is known", async () => !await isUnknown());
});
