/**
 * Options that several commands share.
 *
 * @module
 */

import { Option } from "commander";
import { apiSocketOf, defaultApiSocket } from "../config/api_socket.ts";

export function apiSocketOption(): Option {
  return new Option(
    "--api-socket <FILE>",
    `path of the supervisor's API socket (default $EPOCHD_API_SOCKET or ${defaultApiSocket})`,
  );
}

/** Returns the API socket's path from --api-socket, EPOCHD_API_SOCKET or the default. */
export function socketOf(options: { readonly apiSocket?: string }): string {
  return apiSocketOf(options.apiSocket, Deno.env.get("EPOCHD_API_SOCKET"));
}
