// Owns: the settings of executables that are pushed (`--binary-dir`). Must not: know where they lie.

import * as z from "zod/mini";
import { field } from "./field.ts";
import { duration, path } from "./scalars.ts";

export const binaryFields = {
  binary_dir: field(z.optional(path()), {
    description:
      "Directory of executables by sha256, for `epochd push`: DIR/envoy/current/envoy runs if it exists, else --envoy-path",
    lifecycle: "static",
    staticWhy: "what runs and what may be started again lies there",
    placeholder: "DIR",
    defaultText: "none",
  }),
  binary_public_keys: field(
    z.prefault(z.array(path(), { error: "expected a list of keys" }), []),
    {
      description:
        "Minisign public key, base64 or a file: if given, epochd runs an executable from --binary-dir only if this key has signed it",
      lifecycle: "dynamic",
      placeholder: "KEY",
      flag: "binary-public-key",
      defaultText: "none",
    },
  ),
  binary_trial: field(z.prefault(duration(), "5m"), {
    description:
      "How long after LIVE a new executable from --binary-dir is on trial: if it crashes in this window, epochd reverts to the previous executable",
    lifecycle: "dynamic",
    placeholder: "DURATION",
    unit: "ms",
  }),
} as const;
