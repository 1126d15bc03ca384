import * as z from "zod/mini";
import { field } from "./field.ts";
import { duration, flagSwitch, integer, percentage } from "./scalars.ts";

export const verdictFields = {
  verdict_window: field(
    z.prefault(
      duration({ maxMs: 3_600_000 }).check(z.refine((ms) => ms === 0 || ms >= 1000, {
        error: "expected 0s (off) or at least 1s",
      })),
      "0s",
    ),
    {
      description:
        "Time after LIVE during which a new epoch's error rate is compared with its predecessor's. If it is worse, epochd rolls back to the last good bootstrap, flags and binary. 0s disables the check",
      lifecycle: "dynamic",
      placeholder: "DURATION",
      unit: "ms",
    },
  ),
  verdict_min_requests: field(z.prefault(integer(1, 1_000_000_000), 100), {
    description:
      "Minimum number of requests, handshakes or connections within --verdict-window that is needed for a verdict",
    lifecycle: "dynamic",
    placeholder: "NUMBER",
  }),
  verdict_max_error_ratio: field(z.prefault(percentage(), "2%"), {
    description: "Maximum increase in the error rate over the previous epoch, in percentage points",
    lifecycle: "dynamic",
    placeholder: "PERCENTAGE",
  }),
  verdict_slow_request: field(z.prefault(duration({ maxMs: 3_600_000 }), "0s"), {
    description:
      "Latency at which a request counts as slow. A new epoch is rolled back if its share of slow requests exceeds its predecessor's by more than --verdict-max-error-ratio. 0s disables the check",
    lifecycle: "dynamic",
    placeholder: "DURATION",
    unit: "ms",
  }),
  verdict_interrupt_drain: field(z.prefault(flagSwitch(), false), {
    description:
      "After a bad verdict, roll back even if an older epoch is still draining, which closes that epoch's connections",
    lifecycle: "dynamic",
  }),
} as const;
