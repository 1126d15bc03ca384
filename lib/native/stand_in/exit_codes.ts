/**
 * The exit codes of epochd-stand-in. They must match stand_in.c.
 *
 * @module
 */

export const exitCodes = { terminated: 0, failed: 1, misuse: 2, boundOver: 3, nameTaken: 4 } as const;

/**
 * The line that epochd-stand-in prints when it starts waiting for a running Envoy to release its hot restart socket.
 */
export const readyLine = "ready\n";
/** The line that epochd-stand-in prints once it has bound the dead Envoy's hot restart socket. */
export const upLine = "up\n";
