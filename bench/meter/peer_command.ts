/**
 * Expands the placeholders in `--peer`, the command line of another supervisor to compare with epochd.
 *
 * @module
 */

export interface PlaceholderValues {
  readonly envoyPath: string;
  readonly bootstrapPath: string;
  readonly baseId: number;
  readonly drainTimeMs: number;
  readonly parentShutdownTimeMs: number;
}

export const PLACEHOLDERS = ["envoy", "bootstrap", "base_id", "drain_s", "parent_shutdown_s"] as const;

type Placeholder = typeof PLACEHOLDERS[number];

/**
 * Returns an error message if the `--peer` command is empty or has an unknown placeholder, and undefined if it is
 * valid.
 */
export function validateOtherSupervisorCommand(command: string): string | undefined {
  if (command.trim() === "") return "an empty command";
  const known: readonly string[] = PLACEHOLDERS;
  const unknown = [...command.matchAll(/\{(\w+)\}/g)].map(([, name]) => name!).find((name) => !known.includes(name));
  return unknown === undefined ? undefined : `unknown placeholder {${unknown}}`;
}

/**
 * Substitutes the placeholders in a simple shell command. The same values are returned as environment variables, for
 * supervisors that run a start script: METER_ENVOY, METER_BOOTSTRAP, METER_BASE_ID, METER_DRAIN_S and
 * METER_PARENT_SHUTDOWN_S.
 */
export function expandOtherSupervisorCommand(
  command: string,
  inputs: PlaceholderValues,
): { readonly line: string; readonly environment: Readonly<Record<string, string>> } {
  const values: Readonly<Record<Placeholder, string>> = {
    envoy: inputs.envoyPath,
    bootstrap: inputs.bootstrapPath,
    base_id: String(inputs.baseId),
    drain_s: String(inputs.drainTimeMs / 1000),
    parent_shutdown_s: String(inputs.parentShutdownTimeMs / 1000),
  };
  const line = command.replaceAll(/\{(\w+)\}/g, (_, name: Placeholder) => shellQuote(values[name]));
  const environment = Object.entries(values).map(([name, value]) => [`METER_${name.toUpperCase()}`, value]);
  return { line, environment: Object.fromEntries(environment) };
}

function shellQuote(text: string): string {
  return /^[\w./-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`;
}
