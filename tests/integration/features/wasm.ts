const encodeSection = (id: number, ...bytes: number[]) => [id, bytes.length, ...bytes];
const encodeExport = (
  name: string,
  kind: number,
  index: number,
) => [name.length, ...new TextEncoder().encode(name), kind, index];

/**
 * The smallest module that Envoy accepts as a Wasm filter. It exports a memory, a `malloc` that returns a constant, and
 * the proxy ABI version.
 */
export const WASM: Uint8Array<ArrayBuffer> = new Uint8Array([
  ...[0x00, 0x61, 0x73, 0x6d, 0x01, 0x00, 0x00, 0x00],
  // Type section with two function signatures: (i32) -> i32 and () -> ().
  ...encodeSection(1, 2, 0x60, 1, 0x7f, 1, 0x7f, 0x60, 0, 0),
  ...encodeSection(3, 2, 0, 1),
  ...encodeSection(5, 1, 0, 1),
  ...encodeSection(
    7,
    3,
    ...encodeExport("memory", 2, 0),
    ...encodeExport("malloc", 0, 0),
    ...encodeExport("proxy_abi_version_0_2_1", 0, 1),
  ),
  ...encodeSection(10, 2, 5, 0, 0x41, 0x80, 0x08, 0x0b, 2, 0, 0x0b),
]);
