/**
 * Types for the log catalogues, which define how each kind of fact is logged.
 *
 * @module
 */

export type Level = "debug" | "info" | "warn" | "error";

/**
 * The type of a fact's field. In a log line, `exit` is flattened to `exitCode` and `exitSignal`, and `refusal` to
 * `refusal` and `detail`.
 */
export type FieldKind = "text" | "number" | "ms" | "boolean" | "digest" | "path" | "list" | "pair" | "exit" | "refusal";

/** Defines how one kind of fact is logged. */
export interface LogDefinition<F extends { readonly kind: string }> {
  readonly level: Level | ((fact: F) => Level);
  /** The type of every field of the fact. A missing or extra field is a compile error. */
  readonly fields: { readonly [K in Exclude<keyof F, "kind">]-?: FieldKind };
  /**
   * Returns the log message, without a final full stop. It states what happened to what and, for warnings and errors,
   * the consequence.
   */
  readonly message: (fact: F) => string;
}

/** One log definition for each kind of fact. A missing kind is a compile error. */
export type LogDefinitions<F extends { readonly kind: string }> = {
  readonly [K in F["kind"]]: LogDefinition<Extract<F, { readonly kind: K }>>;
};
