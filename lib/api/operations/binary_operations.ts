/**
 * Definitions of the API operations that list and push Envoy binaries.
 *
 * @module
 */

import {
  badParameter,
  booleanParameter,
  defineErrorResponse,
  defineJsonResponse,
  notModified,
  type Operation,
  preconditionFailed,
  reason,
  refusedByState,
  unavailable,
  unknownService,
  wait,
  waitTimedOut,
} from "./operation_parts.ts";

const coldSwitch = booleanParameter(
  "use a cold restart, for a binary that cannot hot restart from the running one; connections are closed",
  "false",
);
const forceSwitch = booleanParameter(
  "switch even if this binary is already running, the control plane is unreachable, or the new epoch lacks a resource; also skip the error check of the probation",
  "false",
);
const switchResponses = {
  200: defineJsonResponse(
    "the stage requested by `wait` was reached, or this binary is already running (unchanged)",
    "Switched",
  ),
  202: defineJsonResponse("the binary was switched and a hot restart was requested", "Switched"),
  400: badParameter,
  404: unknownService,
  409: refusedByState,
  412: preconditionFailed,
  503: unavailable,
  504: waitTimedOut,
} as const;

export const binaryOperations: readonly Operation[] = [
  {
    id: "binaries",
    method: "GET",
    path: "/v1/services/{name}/binaries",
    summary: "List the stored Envoy binaries, newest first, and show which one is running",
    role: "read",
    headers: ["if-none-match"],
    responses: {
      200: defineJsonResponse("the stored binaries", "Binaries"),
      304: notModified,
      404: unknownService,
      409: defineErrorResponse("the service has no binary_dir"),
    },
  },
  {
    id: "push",
    method: "PUT",
    path: "/v1/services/{name}/binary",
    summary: "Upload an Envoy binary, verify it (size, digest, signature, preflight), store it and hot restart into it",
    role: "admin",
    query: {
      sha256: {
        description: "the expected digest; if it matches the running binary, the body is not read",
        pattern: "^[0-9a-f]{64}$",
        expected: "64 lower-case hexadecimal digits",
      },
      size: { description: "the expected size in bytes", pattern: "^[1-9][0-9]{0,14}$", expected: "a whole number" },
      wait,
      force: forceSwitch,
      cold: coldSwitch,
      reason,
    },
    headers: ["epochd-signature", "if-match"],
    stream: { type: "application/octet-stream" },
    responses: {
      ...switchResponses,
      413: defineErrorResponse("the binary is larger than 1 GiB"),
      422: defineErrorResponse("the size, digest or signature is wrong"),
      507: defineErrorResponse("not enough disk space"),
    },
  },
];
