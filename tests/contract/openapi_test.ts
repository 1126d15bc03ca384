/**
 * Fuzzes the API of a running epochd against its OpenAPI document with schemathesis, using valid and invalid requests.
 *
 * @module
 */
import assert from "node:assert/strict";
import { createKey, formatKeysFileLine } from "../../lib/api/auth/keys.ts";
import { createConfigFixture } from "../integration/config/config_fixture.ts";
import { findEvents } from "../integration/fixture.ts";
import { freePorts } from "../support/ports.ts";
import { installSchemathesis } from "./schemathesis.ts";

const tool = await installSchemathesis();
const reason = "skipReason" in tool ? ` (skipped: ${tool.skipReason})` : "";

Deno.test({
  name: `every API response conforms to openapi.json and none is a 5xx${reason}`,
  ignore: "skipReason" in tool,
  fn: async () => {
    await using stage = createConfigFixture();
    const [port] = freePorts(1) as [number];
    const { key, entry } = createKey("schemathesis", "admin", "");
    const keys = stage.directory.write("keys", `${formatKeysFileLine(entry)}\n`);
    const epochd = await stage.start(["--api-listen", `127.0.0.1:${port}`, "--api-keys-file", keys]);
    await epochd.waitForEvent("api_listening", ({ path }) => String(path).endsWith(`:${port}`));
    await epochd.waitForEvent("api_credentials_read");
    const config = decodeURIComponent(new URL("schemathesis.toml", import.meta.url).pathname);
    const { code, stdout } = await new Deno.Command("path" in tool ? tool.path : "", {
      args: [
        ...["--config-file", config, "run", `http://127.0.0.1:${port}/openapi.json`],
        ...["--header", `Authorization: Bearer ${key}`],
        // Exclude the event stream, whose response never finishes.
        ...["--exclude-path", "/v1/events"],
        ...[
          "--phases",
          "examples,coverage,fuzzing",
          "--max-examples",
          "40",
          "--seed",
          "1",
          "--generation-deterministic",
        ],
        ...["--request-timeout", "30", "--warnings", "off", "--no-color"],
      ],
      cwd: stage.directory.path,
      stdin: "null",
      stdout: "piped",
    }).output();
    const text = new TextDecoder().decode(stdout);
    assert.equal(code, 0, text);
    assert.match(text, /No issues found|\d+ passed/);
    assert.deepEqual(findEvents(epochd, "bug"), []);
  },
});
