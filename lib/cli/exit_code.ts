/** Exit codes of all commands. The core defines additional ones for `epochd run`. */

export const exitCode = {
  ok: 0,
  /** Exit code 1: the command failed, for example because the supervisor refused the request or is not running. */
  refused: 1,
  /** The command line or the configuration is invalid. */
  usage: 2,
  bug: 70,
} as const;
