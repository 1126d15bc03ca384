import assert from "node:assert/strict";
import { callApi } from "../../config/config_scene.ts";
import type { ScenarioFixture } from "../../faults/support/scene.ts";

export async function setLiveTimeout({ epochd }: ScenarioFixture, live_timeout: string): Promise<void> {
  const { status, body } = await callApi(epochd, "PATCH", "/v1/config/services/envoy?persist=false", { live_timeout });
  assert.equal(status, 200, JSON.stringify(body));
}
