/** DialedSocket against a server that accepts connections and never answers. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import type { TCPSocketListener, TLSOptions } from "bun";
import { DialedSocket } from "../../../src/base/net/dialed-socket.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

const WITHIN_MS = 100;
const clock = new SimulatedClock(0);
let server: TCPSocketListener<undefined>;
let received: PromiseWithResolvers<void>;

beforeEach(() => {
  received = Promise.withResolvers();
  const socket = { data: () => received.resolve() };
  server = Bun.listen({ hostname: "127.0.0.1", port: 0, socket });
});
afterEach(() => server.stop(true));

function dial(tls: TLSOptions | undefined) {
  const wire = new DialedSocket();
  const closed = Promise.withResolvers<void>();
  const connected = wire.connect(clock, {
    host: "127.0.0.1",
    port: server.port,
    tls,
    withinMs: WITHIN_MS,
    closedMessage: "closed",
    onData: () => undefined,
    onClose: closed.resolve,
  });
  return { wire, connected, closed: closed.promise };
}

test("DialedSocket ends a connection whose handshake gets no answer in time", async () => {
  const { connected, closed } = dial({ rejectUnauthorized: false });
  await received.promise;
  clock.advance(WITHIN_MS);
  await expect(connected).rejects.toThrow("no answer in time");
  await closed;
});

test("DialedSocket.dropUnsent reports each write that the socket has not taken", async () => {
  const { wire, connected } = dial(undefined);
  await connected;
  const outcomes: boolean[] = [];
  for (const length of [1, 64 * 1024 * 1024, 1])
    wire.send(Buffer.alloc(length), (isSent) => outcomes.push(isSent));
  wire.dropUnsent();
  wire.socket!.terminate();
  expect(outcomes).toEqual([true, false, false]);
});
