import type { RecordedFact } from "../../observe/record.ts";

const MAX_EVENT_LENGTH = 1_048_576;

/**
 * Creates a parser for server-sent events. Each call takes the next piece of text and returns the events that it
 * completes. The parser throws if an event is too long or is not JSON.
 */
export function createEventParser(): (text: string) => readonly RecordedFact[] {
  let rest = "";
  return (text) => {
    const blocks = (rest + text).split("\n\n");
    rest = blocks.pop()!;
    if (rest.length > MAX_EVENT_LENGTH) throw new Error(`an event is longer than ${MAX_EVENT_LENGTH} characters`);
    return blocks.flatMap((block) => {
      const data = block.split("\n").filter((line) => line.startsWith("data: ")).map((line) => line.slice(6));
      return data.length === 0 ? [] : [JSON.parse(data.join("\n")) as RecordedFact];
    });
  };
}
