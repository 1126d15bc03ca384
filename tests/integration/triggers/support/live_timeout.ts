import assert from "node:assert/strict";
import { api } from "../../config/config_scene.ts";
import type { Scene } from "../../faults/support/scene.ts";

export async function setLiveTimeout({ epochd }: Scene, live_timeout: string): Promise<void> {
  const { status, body } = await api(epochd, "PATCH", "/v1/config/services/envoy?persist=false", { live_timeout });
  assert.equal(status, 200, JSON.stringify(body));
}
