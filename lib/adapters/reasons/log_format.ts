/**
 * Recovers the messages from Envoy's log. The format is the user's choice, through `--log-format` or the bootstrap's
 * `application_log_config`, and Envoy refuses to start if both are set (1.38 to 1.40).
 *
 * @module
 */

/** The prefix of Envoy's default format: time, thread, level, logger and source line. */
const DEFAULT_PREFIX = /^\[\d{4}-[^\]]*\](?:\[[^\]]*\])+ (?:\[[^\]]*:\d+\] )?/;
/** The start of a message with which Envoy gives up. */
const FATAL_MESSAGE = /error initializing configuration '|panic: |assert failure: /;

/**
 * Removes the log format from Envoy's stderr. In a custom text format, only a fatal message can be found, and whatever
 * follows the message on its line remains.
 */
export function stripLogFormat(stderr: string): string {
  return stderr.split("\n").map((line) => {
    const message = findMessageInJson(line) ?? line.replace(DEFAULT_PREFIX, "");
    // A format with %j or %_ escapes the line breaks, one of which precedes the cause of a constraint violation.
    const start = message.search(FATAL_MESSAGE);
    return start < 0 ? message : message.slice(start).replaceAll("\\n: ", "\n: ");
  }).join("\n");
}

/** Returns the fatal message in a JSON log line, else its longest string. Returns undefined for any other line. */
function findMessageInJson(line: string): string | undefined {
  if (!line.startsWith("{")) return undefined;
  const strings: string[] = [];
  try {
    JSON.parse(line, (_, value) => typeof value === "string" ? strings.push(value) : value);
  } catch {
    return undefined;
  }
  return strings.find((text) => FATAL_MESSAGE.test(text)) ?? strings.sort((a, b) => b.length - a.length)[0];
}
