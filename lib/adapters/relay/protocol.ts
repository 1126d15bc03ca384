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
  return encodeMessage(MESSAGE.request, TYPE.stats, []);
}

/** @param url For example `udp://[::]:443`. Envoy crashes if it cannot parse it. */
export function encodePassListenSocketRequest(url: string, worker = 0): Uint8Array<ArrayBuffer> {
  const fields = [{ number: 1, value: new TextEncoder().encode(url) }, { number: 2, value: BigInt(worker) }];
  return encodeMessage(MESSAGE.request, TYPE.passListenSocket, fields);
}

/**
 * Whether the reply to PassListenSocket has a socket.
 *
 * @throws {Error} If the message is not such a reply.
 */
export function hasListenSocket(message: Uint8Array): boolean {
  return BigInt.asIntN(32, findNumber(decodeReply(message, TYPE.passListenSocket), 1)) >= 0n;
}

/** @throws {Error} If the message is not a Stats reply. */
export function decodeStatsReply(message: Uint8Array): StatsReply {
  const fields = decodeReply(message, TYPE.stats);
  const [counterDeltas, gauges] = [new Map<string, Stat>(), new Map<string, Stat>()];
  const metadataByName = new Map<string, Field[]>();
  const decoder = new TextDecoder();
  for (const { number, value } of fields) {
    if (typeof value === "bigint") continue;
    const entry = decodeFields(value);
    const name = decoder.decode(findBytes(entry, MAP_ENTRY.key));
    const metadata = metadataByName.get(name) ?? [];
    metadataByName.set(name, metadata);
    const stats = number === STATS.counterDeltas ? counterDeltas : number === STATS.gauges ? gauges : undefined;
    // Copy the bytes, or they would keep the whole message in memory.
    if (stats === undefined) metadata.push({ number, value: new Uint8Array(value) });
    else stats.set(name, { value: findNumber(entry, MAP_ENTRY.value), metadata });
  }
  const memoryAllocated = findNumber(fields, STATS.memoryAllocated);
  return { memoryAllocated, numConnections: findNumber(fields, STATS.numConnections), counterDeltas, gauges };
}

export function encodeStatsReply({ memoryAllocated, numConnections, counterDeltas, gauges }: StatsReply): Uint8Array {
  const encoder = new TextEncoder();
  const encodeMap = (number: number, stats: ReadonlyMap<string, Stat>) =>
    [...stats].flatMap(([name, { value, metadata }]) => {
      const entry = [{ number: MAP_ENTRY.key, value: encoder.encode(name) }, { number: MAP_ENTRY.value, value }];
      return [{ number, value: encodeFields(entry) }, ...metadata];
    });
  return encodeMessage(MESSAGE.reply, TYPE.stats, [
    { number: STATS.memoryAllocated, value: memoryAllocated },
    { number: STATS.numConnections, value: numConnections },
    ...encodeMap(STATS.counterDeltas, counterDeltas),
    ...encodeMap(STATS.gauges, gauges),
  ]);
}

function encodeMessage(kind: number, type: number, fields: readonly Field[]): Uint8Array<ArrayBuffer> {
  const body = encodeFields([{ number: kind, value: encodeFields([{ number: type, value: encodeFields(fields) }]) }]);
  const message = new Uint8Array(LENGTH_BYTES + body.length);
  new DataView(message.buffer).setBigUint64(0, BigInt(body.length));
  message.set(body, LENGTH_BYTES);
  return message;
}

function decodeReply(message: Uint8Array, type: number): readonly Field[] {
  const reply = findBytes(decodeFields(message.subarray(LENGTH_BYTES)), MESSAGE.reply);
  const body = reply && findBytes(decodeFields(reply), type);
  if (body === undefined) throw new Error(`expected a hot restart reply of type ${type}`);
  return decodeFields(body);
}

function encodeFields(fields: readonly Field[]): Uint8Array {
  const writer = new BinaryWriter();
  for (const { number, value } of fields) {
    // A gauge that was decremented too often has wrapped around, and so may a sum that includes it.
    if (typeof value === "bigint") writer.tag(number, WireType.Varint).uint64(BigInt.asUintN(64, value));
    else writer.tag(number, WireType.LengthDelimited).bytes(value);
  }
  return writer.finish();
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
