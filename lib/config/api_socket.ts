/**
 * Path of the API's unix socket. Every command loads this module, so it must not import a library.
 *
 * @module
 */

export const defaultApiSocket = "/run/epochd/api.sock";

/** Returns the API socket's path: the --api-socket value, else the EPOCHD_API_SOCKET value, else the default. */
export function apiSocketOf(given: string | undefined, environment: string | undefined): string {
  return given ?? (environment === undefined || environment === "" ? defaultApiSocket : environment);
}
