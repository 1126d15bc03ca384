import assert from "node:assert/strict";
import { checkHiddenStats } from "../../../lib/doctor/hidden_stats.ts";
import { createFakeMachine } from "./fake_machine.ts";

const LISTENER = "static_resources: {listeners: [{address: {socket_address: {address: '::1', port_value: 80}}}]}\n";

async function check(text: string, settings: Record<string, unknown> = {}, name = "envoy.yaml") {
  await using host = createFakeMachine();
  return checkHiddenStats(host.running({}, { envoy_config: host.dir.write(name, text), ...settings }));
}

Deno.test("doctor accepts a matcher that hides only statistics of unused protections", async () => {
  const text = `${LISTENER}stats_config: {stats_matcher: {exclusion_list: {patterns: [{contains: .ssl.}]}}}`;
  assert.equal((await check(text)).verdict, "ok");
  assert.match((await check(text, { rollback_on: "errors" })).found, /cannot check errors during a probation$/);
});

Deno.test("doctor names the xDS protections only if the bootstrap uses xDS", async () => {
  const text = "statsConfig: {statsMatcher: {rejectAll: yes}}\n";
  assert.doesNotMatch((await check(text)).found, /xDS|control plane/);
  const ads = "dynamic_resources: {lds_config: {ads: {}}, ads_config: {grpc_services: [{envoy_grpc: {}}]}}";
  assert.match((await check(text + ads)).found, /detect a rejected xDS update, or detect a lost control plane/);
});

Deno.test("doctor merges the matcher of --config-yaml and names only the missing patterns", async () => {
  const include = (pattern: string) => `stats_config: {stats_matcher: {inclusion_list: {patterns: [{${pattern}}]}}}`;
  const { todo } = await check(LISTENER + include("prefix: server."), {
    envoy_args: ["--config-yaml", include("exact: 'listener.[__1]_80.downstream_cx_active'")],
  });
  assert.equal(todo, "in stats_matcher, add [{suffix: .downstream_cx_total}] to inclusion_list");
});

Deno.test("doctor warns of an exclusion pattern that it cannot evaluate", async () => {
  const text = "stats_config: {stats_matcher: {exclusion_list: {patterns: [{safe_regex: {regex: '[[:graph:]]+'}}]}}}";
  assert.equal((await check(LISTENER + text)).verdict, "warn");
});

Deno.test("doctor reports hidden statistics as unknown for a file that it cannot parse", async () => {
  assert.equal((await check("{")).verdict, "unknown");
  assert.equal((await check("stats_config: {}", {}, "envoy.pb_text")).verdict, "unknown");
});
