/**
 * Encodes and decodes the messages of Envoy's hot restart protocol that epochd itself sends through a relay. The field
 * numbers are those of source/server/hot_restart.proto in Envoy 1.38.3 to 1.40.0.
 *
 * @module
 */

import { BinaryReader, BinaryWriter, WireType } from "@bufbuild/protobuf/wire";

const MESSAGE = { request: 1, reply: 2 };
const TYPE = { passListenSocket: 1, stats: 3 };
const STATS = { memoryAllocated: 1, numConnections: 2, counterDeltas: 3, gauges: 4 };
const MAP_ENTRY = { key: 1, value: 2 };
/** Each message starts with its big-endian length. */
const LENGTH_BYTES = 8;
const NO_METADATA: readonly Field[] = [];

/** The value of one statistic. */
export interface Stat {
  readonly value: bigint;
  /**
   * Its entries in the reply's other maps, still encoded. Envoy needs them to find the statistic: they list the dynamic
   * parts of its name and, from 1.40 on, its tags.
   */
  readonly metadata: readonly Field[];
}

/** The reply to a Stats request. It has only the statistics that have been used and are not hidden. */
export interface StatsReply {
  readonly memoryAllocated: bigint;
  /** The downstream connections of all workers. No stats matcher hides this number. */
  readonly numConnections: bigint;
  /** The increments since the previous Stats request or stats flush, whichever came last. */
  readonly counterDeltas: ReadonlyMap<string, Stat>;
  readonly gauges: ReadonlyMap<string, Stat>;
}

interface Field {
  readonly number: number;
  readonly value: bigint | Uint8Array;
}

export function encodeStatsRequest(): Uint8Array {
  return encodeMessage(MESSAGE.request, TYPE.stats, encodeFields([]));
}

/** @param url For example `udp://[::]:443`. Envoy crashes if it cannot parse it. */
export function encodePassListenSocketRequest(url: string, worker = 0): Uint8Array<ArrayBuffer> {
  const fields = [{ number: 1, value: new TextEncoder().encode(url) }, { number: 2, value: BigInt(worker) }];
  return encodeMessage(MESSAGE.request, TYPE.passListenSocket, encodeFields(fields));
}

/**
 * Whether the reply to PassListenSocket has a socket.
 *
 * @throws {Error} If the message is not such a reply.
 */
export function hasListenSocket(message: Uint8Array): boolean {
  return BigInt.asIntN(32, findNumber(decodeFields(findReplyBody(message, TYPE.passListenSocket)), 1)) >= 0n;
}

/** @throws {Error} If the message is not a Stats reply. */
export function decodeStatsReply(message: Uint8Array): StatsReply {
  const [counterDeltas, gauges] = [new Map<string, Stat>(), new Map<string, Stat>()];
  const metadataByName = new Map<string, Field[]>();
  const totals: Field[] = [];
  const body = findReplyBody(message, TYPE.stats);
  // 5,000 clusters make tens of thousands of entries, so one reader goes through all of them.
  for (const reader = new BinaryReader(body); reader.pos < reader.len;) {
    const [number, wireType] = reader.tag();
    if (wireType === WireType.Varint) totals.push({ number, value: BigInt(reader.uint64()) });
    else if (wireType !== WireType.LengthDelimited) reader.skip(wireType, number);
    else {
      const [length, start] = [reader.uint32(), reader.pos];
      const { name, value } = readMapEntry(reader, start + length);
      const stats = number === STATS.counterDeltas ? counterDeltas : number === STATS.gauges ? gauges : undefined;
      if (stats !== undefined) stats.set(name, { value, metadata: NO_METADATA });
      else {
        // Copy the bytes, or they would keep the whole message in memory.
        const field = { number, value: new Uint8Array(body.subarray(start, reader.pos)) };
        metadataByName.set(name, [...metadataByName.get(name) ?? [], field]);
      }
    }
  }
  for (const [name, metadata] of metadataByName) {
    for (const stats of [counterDeltas, gauges]) {
      if (stats.has(name)) stats.set(name, { value: stats.get(name)!.value, metadata });
    }
  }
  const memoryAllocated = findNumber(totals, STATS.memoryAllocated);
  return { memoryAllocated, numConnections: findNumber(totals, STATS.numConnections), counterDeltas, gauges };
}

/** Reads up to the position `end`. A value that is not a number is returned as 0. */
function readMapEntry(reader: BinaryReader, end: number): { name: string; value: bigint } {
  const entry = { name: "", value: 0n };
  while (reader.pos < end) {
    const [number, wireType] = reader.tag();
    if (number === MAP_ENTRY.key && wireType === WireType.LengthDelimited) entry.name = reader.string();
    else if (number === MAP_ENTRY.value && wireType === WireType.Varint) entry.value = BigInt(reader.uint64());
    else reader.skip(wireType, number);
  }
  return entry;
}

export function encodeStatsReply({ memoryAllocated, numConnections, counterDeltas, gauges }: StatsReply): Uint8Array {
  const writer = writeFields(new BinaryWriter(), [
    { number: STATS.memoryAllocated, value: memoryAllocated },
    { number: STATS.numConnections, value: numConnections },
  ]);
  // A starting Envoy waits for this reply, and a writer for each of its many entries would be slow.
  for (const [number, stats] of [[STATS.counterDeltas, counterDeltas], [STATS.gauges, gauges]] as const) {
    for (const [name, { value, metadata }] of stats) {
      writer.tag(number, WireType.LengthDelimited).fork().tag(MAP_ENTRY.key, WireType.LengthDelimited).string(name);
      writeFields(writer, [{ number: MAP_ENTRY.value, value }]).join();
      writeFields(writer, metadata);
    }
  }
  return encodeMessage(MESSAGE.reply, TYPE.stats, writer.finish());
}

function encodeMessage(kind: number, type: number, value: Uint8Array): Uint8Array<ArrayBuffer> {
  const body = encodeFields([{ number: kind, value: encodeFields([{ number: type, value }]) }]);
  const message = new Uint8Array(LENGTH_BYTES + body.length);
  new DataView(message.buffer).setBigUint64(0, BigInt(body.length));
  message.set(body, LENGTH_BYTES);
  return message;
}

function findReplyBody(message: Uint8Array, type: number): Uint8Array {
  const reply = findBytes(decodeFields(message.subarray(LENGTH_BYTES)), MESSAGE.reply);
  const body = reply && findBytes(decodeFields(reply), type);
  if (body === undefined) throw new Error(`expected a hot restart reply of type ${type}`);
  return body;
}

function encodeFields(fields: readonly Field[]): Uint8Array {
  return writeFields(new BinaryWriter(), fields).finish();
}

function writeFields(writer: BinaryWriter, fields: readonly Field[]): BinaryWriter {
  for (const { number, value } of fields) {
    // A gauge that was decremented too often has wrapped around, and so may a sum that includes it.
    if (typeof value === "bigint") writer.tag(number, WireType.Varint).uint64(BigInt.asUintN(64, value));
    else writer.tag(number, WireType.LengthDelimited).bytes(value);
  }
  return writer;
}

function decodeFields(bytes: Uint8Array): readonly Field[] {
  const fields: Field[] = [];
  for (const reader = new BinaryReader(bytes); reader.pos < reader.len;) {
    const [number, wireType] = reader.tag();
    if (wireType === WireType.Varint) fields.push({ number, value: BigInt(reader.uint64()) });
    else if (wireType === WireType.LengthDelimited) fields.push({ number, value: reader.bytes() });
    else reader.skip(wireType, number);
  }
  return fields;
}

function findNumber(fields: readonly Field[], wanted: number): bigint {
  const value = fields.find(({ number }) => number === wanted)?.value;
  return typeof value === "bigint" ? value : 0n;
}

function findBytes(fields: readonly Field[], wanted: number): Uint8Array | undefined {
  const value = fields.find(({ number }) => number === wanted)?.value;
  return typeof value === "bigint" ? undefined : value;
}
