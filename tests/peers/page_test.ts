// Owns: the status page in a real browser, of a supervisor with a real Envoy. Must not: test the API behind it.
import assert from "node:assert/strict";
import { createFixture, waitForHandoff } from "../integration/fixture.ts";
import { chromiumSkipReason, forwardPortToSocket, openBrowser } from "../support/peers/chromium.ts";
import { fetchOnce } from "../support/traffic/http_client.ts";
import { holdStream } from "../support/traffic/held_stream.ts";
import { runEpochd } from "../support/epochd.ts";
import { freePorts } from "../support/ports.ts";
import { pause, until } from "../support/until.ts";

const obstacle = chromiumSkipReason();
/** Where a developer can look at it. */
const pictures = Deno.env.get("EPOCHD_TEST_SCREENSHOTS");

function test(name: string, run: () => Promise<void>): void {
  Deno.test(obstacle === undefined ? name : `${name} (${obstacle})`, { ignore: obstacle !== undefined }, run);
}

test("the status page shows epochs, connections, a drain and a refusal while they happen, through a forwarded socket", async () => {
  await using here = createFixture();
  const epochd = await here.start({ drainTimeMs: 4_000, parentShutdownTimeMs: 60_000 });
  using forward = forwardPortToSocket(epochd.apiSocket);
  await using browser = await openBrowser();
  const text = () => browser.evaluate<string>("document.body.innerText");
  const shows = (what: RegExp) =>
    until(`the page shows ${what}`, async () => what.test(await text())).catch(async (error) => {
      assert.fail(`${error}\n${await text()}\n${browser.errors.join("\n")}`);
    });
  await browser.navigate(`http://localhost:${forward.port}/`);
  await shows(/envoy\s+ready/);
  await shows(/live/);
  assert.match(await browser.evaluate("document.title"), /^ready - epochd$/);
  const stream = holdStream({ target: here.listener, everyMs: 50, stallMs: 20_000 });
  await stream.opened;
  await shows(/\b1\s+connections/);
  epochd.signal("SIGHUP");
  await waitForHandoff(epochd, 1);
  await shows(/connections of epoch 0, which drains and ends in \d/);
  if (pictures !== undefined) await browser.screenshot(`${pictures}/page-drain.png`, "dark");
  await shows(/envoy 0 → 1\s+under way\s+SIGHUP/);
  here.editBootstrap({ change: (bootstrap) => bootstrap.no_such_field = 1 });
  // A change that waits for the end of a drain is checked at once.
  await epochd.waitForEvent("trigger_dropped");
  await shows(/Refused .* ago \(bootstrap_invalid\): .*no_such_field/);
  assert.ok(await browser.evaluate<number>("document.querySelectorAll('.track .drain').length") >= 1);
  if (pictures !== undefined) {
    await browser.screenshot(`${pictures}/page-light.png`, "light");
    await browser.screenshot(`${pictures}/page-dark.png`, "dark");
  }
  // Not by its time: a busy browser shows all that in its own.
  assert.equal((await epochd.command("drain", "--finish")).code, 0);
  await waitForHandoff(epochd, 1, "done");
  await shows(/envoy 0 → 1\s+done\s+SIGHUP/);
  await shows(/epoch 0 ended/);
  stream.abandon();
  assert.deepEqual(browser.errors, []);
  const foreign = browser.requests.filter((url) =>
    !url.startsWith(`http://localhost:${forward.port}/`) && !url.startsWith("data:")
  );
  assert.deepEqual(foreign, [], "the page asks no other host");
  epochd.signal("SIGTERM");
  await shows(/no connection, trying again/);
});

test("a text of elsewhere stays text on the page, and a page of another site is not let in", async () => {
  await using here = createFixture();
  const epochd = await here.start({ extraArguments: ["--no-watch-config"] });
  using forward = forwardPortToSocket(epochd.apiSocket);
  await using browser = await openBrowser();
  here.editBootstrap({ change: (bootstrap) => bootstrap["<img src=x onerror=document.title='gotcha'>"] = 1 });
  await epochd.command("restart", "--wait");
  await browser.navigate(`http://localhost:${forward.port}/`);
  await until(
    "the refusal",
    async () => (await browser.evaluate<string>("document.body.innerText")).includes("<img src=x"),
  );
  assert.equal(await browser.evaluate("document.querySelectorAll('img').length"), 0);
  assert.match(await browser.evaluate("document.title"), /epochd/);
  // A page of another port: whatever the browser would let it read, it must not do anything here.
  const triggers = async () =>
    (await epochd.command("events", "--json")).stdout.split("\n").filter((line) => line.includes("trigger_accepted"));
  const before = await triggers();
  assert.equal(before.length, 1, "the restart of above");
  await using elsewhere = Deno.serve(
    { hostname: "127.0.0.1", port: 0, onListen: () => {} },
    () => new Response("<!doctype html>", { headers: { "content-type": "text/html" } }),
  );
  await browser.navigate(`http://localhost:${elsewhere.addr.port}/`);
  const target = `http://localhost:${forward.port}/v1/services/envoy/restart`;
  await browser.evaluate(`fetch("${target}", {method: "POST", mode: "no-cors"}).then(() => "sent", String)`);
  await epochd.waitForEvent("api_audit", ({ status }) => status === 403);
  assert.deepEqual(await triggers(), before, "nothing was triggered");
  const audit = epochd.log.events.filter(({ event, status }) => event === "api_audit" && status === 403);
  assert.equal(audit.length, 1);
  const { status } = await fetchOnce({ path: epochd.apiSocket }, { path: "/v1/status" });
  assert.equal(status, 200, "who is no browser is let in as before");
});

test("over TCP the page asks for a key before it shows anything, and asks for nothing without one", async () => {
  await using here = createFixture();
  const [port] = freePorts(1) as [number];
  const keys = here.directory.at("keys");
  // TCP needs a newer runtime than the compiled one may have.
  const made = await runEpochd(["key", "create", "night", "--role", "read", "--file", keys], "source");
  const epochd = await here.start({
    program: "source",
    extraArguments: ["--api-listen", `127.0.0.1:${port}`, "--api-keys-file", keys],
  });
  await epochd.waitForEvent("api_listening", ({ path }) => String(path).includes(String(port)));
  await using browser = await openBrowser();
  await browser.navigate(`http://127.0.0.1:${port}/`);
  const text = () => browser.evaluate<string>("document.body.innerText");
  await until("it asks for a key", async () => /wants an API key/.test(await text()));
  const denials = () => epochd.log.events.filter(({ event }) => event === "api_audit").length;
  await epochd.waitForEvent("api_audit");
  const before = denials();
  await pause(2_500);
  assert.equal(denials(), before, "the audit log is not filled by a tab without a key");
  assert.ok(!(await text()).includes("serving"));
  await browser.evaluate(
    `document.getElementById("key").value = ${
      JSON.stringify(made.stdout.trim())
    }; document.querySelector("#login button").click()`,
  );
  await until("it shows the service", async () => /envoy\s+ready[\s\S]*serving/.test(await text()));
  await until("it follows", async () => /\blive\b/.test(await text()));
  assert.deepEqual(browser.errors, []);
});
