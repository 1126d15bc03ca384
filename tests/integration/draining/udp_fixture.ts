/**
 * A fixture with a QUIC listener, and a client that starts new QUIC flows.
 *
 * @module
 */
import dgram from "node:dgram";
import { quicListener } from "../../../bench/meter/bootstrap.ts";
import { makeAuthority, makeCertificate } from "../../support/certificates.ts";
import type { Json } from "../../support/envoy/listeners.ts";
import { freePort } from "../../support/ports.ts";
import { until } from "../../support/until.ts";
import { createFixture, type Fixture } from "../fixture.ts";

/** Creates a fixture whose bootstrap also has a QUIC listener on `quicPort`. */
export function createQuicFixture(): Fixture & { readonly quicPort: number } {
  const fixture = createFixture();
  const quicPort = freePort();
  makeAuthority(fixture.directory);
  const certificate = makeCertificate(fixture.directory, "server");
  const change = ({ static_resources: { listeners } }: Json) =>
    listeners.push(quicListener(quicPort, certificate, listeners[0].filter_chains[0].filters[0]));
  fixture.editBootstrap({ change, statsFlushIntervalMs: 500 });
  return { ...fixture, quicPort };
}

export interface QuicFlows extends Disposable {
  /** Waits until ten flows that start after this call have received a response. */
  waitForResponses(): Promise<void>;
}

/**
 * Starts QUIC flows at a fixed rate. Each is one Initial packet with a new connection id and a reserved version, to
 * which a server responds with a Version Negotiation packet (RFC 9000, section 6). A draining Envoy forwards it.
 */
export function startQuicFlows(port: number, perSecond: number): QuicFlows {
  const socket = dgram.createSocket("udp4");
  const answered: number[] = [];
  let sent = 0;
  // The response's destination connection id, from byte 6, is the source connection id of the request.
  socket.on("message", (data) => answered.push(data.readUInt32BE(6)));
  const startFlow = () => {
    const packet = new Uint8Array(1_250);
    packet.set([0xc0, 0x1a, 0x2a, 0x3a, 0x4a, 8, ...crypto.getRandomValues(new Uint8Array(8)), 8]);
    new DataView(packet.buffer).setUint32(15, sent++);
    socket.send(packet, port, "127.0.0.1");
  };
  const timer = setInterval(() => Array.from({ length: perSecond / 10 }, startFlow), 100);
  return {
    async waitForResponses() {
      const first = sent;
      await until("new QUIC flows get responses", () => answered.filter((flow) => flow >= first).length >= 10);
    },
    [Symbol.dispose]() {
      clearInterval(timer);
      socket.close();
    },
  };
}
