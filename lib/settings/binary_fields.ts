import * as z from "zod/mini";
import { field } from "./field.ts";
import { duration, path } from "./scalars.ts";

export const binaryFields = {
  binary_dir: field(z.optional(path()), {
    description:
      "Directory that stores the Envoy binaries uploaded with `epochd push`. If DIR/envoy/current/envoy exists, it is used instead of --envoy-path",
    lifecycle: "static",
    staticWhy: "it holds the running binary and the binaries to roll back to",
    placeholder: "DIR",
    defaultText: "none",
  }),
  binary_public_keys: field(
    z.prefault(z.array(path(), { error: "expected a list of keys" }), []),
    {
      description:
        "Minisign public key, as base64 or a file path. If set, a binary from --binary-dir runs only if one of these keys signed it",
      lifecycle: "dynamic",
      placeholder: "KEY",
      flag: "binary-public-key",
      defaultText: "none",
    },
  ),
  binary_trial: field(z.prefault(duration(), "5m"), {
    description:
      "Probation period of a new binary from --binary-dir, counted from LIVE. If Envoy crashes within it, epochd rolls back to the previous binary",
    lifecycle: "dynamic",
    placeholder: "DURATION",
    unit: "ms",
  }),
} as const;
