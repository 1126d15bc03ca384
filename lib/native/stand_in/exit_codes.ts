/**
 * The exit codes of epochd-stand-in. They must match stand_in.c.
 *
 * @module
 */

export const exitCodes = { terminated: 0, failed: 1, misuse: 2, boundOver: 3, nameTaken: 4 } as const;

/** Written to stdout by one that awaits the end of the Envoy whose name it takes. */
export const readyLine = "ready\n";
/** Written to stdout once the name is taken. */
export const upLine = "up\n";
