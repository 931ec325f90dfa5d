import { afterAll, describe, expect, test } from "bun:test";
import { once } from "node:events";
import { readlinkSync } from "node:fs";
import { connect } from "node:net";
import { makeUntil } from "../../../scripts/start/waiting.ts";
import { IoUring } from "../../../src/base/ring/io-uring.ts";
import type { RingSocket } from "../../../src/base/ring/ring-socket.ts";
import { SocketRing } from "../../../src/base/ring/socket-ring.ts";
import { QUEUED_BYTES_MAX } from "../../../src/base/ring/transfers.ts";
import { whyNoRing } from "../../support/io-uring.ts";

const MIB = 1024 * 1024;
/** Its length divides no buffer's length. */
const PERIOD = Buffer.from(Array.from({ length: 251 }, (_, i) => i));
const PATTERN = Buffer.alloc(MIB, PERIOD);

const until = makeUntil(60_000, 1);

let ring: SocketRing | undefined;
let onAdopted: (socket: RingSocket) => void;
const listener = Bun.listen({
  hostname: "127.0.0.1",
  port: 0,
  allowHalfOpen: true,
  socket: { open: (socket) => onAdopted(ring!.adopt(socket)!), data() {} },
});
afterAll(() => listener.stop());

/** A socket on the ring, what it has reported, and its peer, which reads nothing yet. */
async function pair() {
  ring ??= new SocketRing();
  const adopted = new Promise<RingSocket>((resolve) => {
    onAdopted = resolve;
  });
  const peer = connect({ host: "127.0.0.1", port: listener.port, allowHalfOpen: true });
  await once(peer, "connect");
  const socket = await adopted;
  const chunks: Buffer[] = [];
  const events: string[] = [];
  socket.start({
    onData: (chunk) => {
      // Keeps every other chunk, and lets the ring use the memory of the rest again.
      const isKept = chunks.length % 2 === 0;
      chunks.push(isKept ? chunk : Buffer.from(chunk));
      return isKept;
    },
    onDrain: () => events.push("drain"),
    onEnd: () => events.push("end"),
    onClose: () => events.push("close"),
  });
  const readAll = async () => Buffer.concat(await Array.fromAsync<Buffer>(peer));
  return { socket, peer, chunks, events, readAll };
}

/** Writes PATTERN from `start` on until the socket takes no more; returns where it has stopped. */
function fill(socket: RingSocket, start: number, pieceBytes: number): number {
  for (let at = start; ; at += pieceBytes) {
    const taken = socket.write(PATTERN, at % PERIOD.length, pieceBytes);
    if (taken < pieceBytes) return at + taken;
  }
}

describe.skipIf(whyNoRing !== "")(`RingSocket${whyNoRing}`, () => {
  test("keeps the rest of one short send, and end() waits for it", async () => {
    const { socket, events, readAll } = await pair();
    const end = fill(socket, 0, QUEUED_BYTES_MAX);
    expect(socket.heldBytes).toBeWithin(1, QUEUED_BYTES_MAX + 1);
    socket.end();
    expect(events).toEqual([]);
    expect(socket.write(PATTERN, 0, 1)).toBe(-1);
    expect((await readAll()).equals(Buffer.alloc(end, PERIOD))).toBe(true);
    expect(events).toEqual(["close"]);
  });

  test("sends short and long writes in order to a half-closed peer", async () => {
    const { socket, peer, events, readAll } = await pair();
    peer.end();
    await until("the end", () => events.pop() === "end");
    const received = readAll();
    let end = 0;
    for (const pieceBytes of [3000, 100_000, QUEUED_BYTES_MAX + 1]) {
      end += socket.write(PATTERN, end % PERIOD.length, 7);
      end = fill(socket, end, pieceBytes);
      await until("a drain", () => events.pop() === "drain");
    }
    socket.end();
    expect((await received).equals(Buffer.alloc(end, PERIOD))).toBe(true);
  });

  test("holds one buffer during a pause, and reports the end after all bytes", async () => {
    const { socket, peer, chunks, events } = await pair();
    socket.pause();
    peer.end(PATTERN);
    await until("bytes are held", () => socket.heldBytes > 0);
    expect(socket.heldBytes).toBeLessThanOrEqual(8192);
    expect(chunks).toEqual([]);
    socket.resume();
    await until("the end", () => events.includes("end"));
    expect(Buffer.concat(chunks).equals(PATTERN)).toBe(true);
    socket.end();
  });

  test.each(["reading", "paused", "blocked"])("closes at a reset while it is %s", async (state) => {
    const { socket, peer, events } = await pair();
    if (state !== "reading") {
      socket.pause();
      peer.write("x");
      await until("bytes are held", () => socket.heldBytes > 0);
    }
    if (state === "blocked") fill(socket, 0, 100_000);
    peer.resetAndDestroy();
    await until("the close", () => events.includes("close"));
    expect(socket.heldBytes).toBe(0);
  });

  test("keeps its descriptor after terminate() until its receive is cancelled", async () => {
    const { socket, events, readAll } = await pair();
    socket.terminate();
    expect(events).toEqual(["close"]);
    expect(readlinkSync(`/proc/self/fd/${socket.fd}`)).toStartWith("socket:");
    expect(await readAll().catch((error) => error.code)).toBe("ECONNRESET");
  });

  test("gets its own bytes when more sockets are ready than there are buffers and requests", async () => {
    const pairs: Awaited<ReturnType<typeof pair>>[] = [];
    for (let i = 0; i < 300; i++) pairs.push(await pair());
    const bytesOf = (i: number) => PATTERN.subarray(i, 1 + 65 * i);
    for (const [i, { peer }] of pairs.entries()) peer.end(bytesOf(i));
    await until("all have ended", () => pairs.every(({ events }) => events.includes("end")));
    for (const [i, { socket, chunks }] of pairs.entries()) {
      expect(Buffer.concat(chunks).equals(bytesOf(i))).toBe(true);
      socket.end();
    }
  });
});

test.skipIf(whyNoRing !== "")(
  `IoUring.fetchBacklog ends though the kernel's flag stays set${whyNoRing}`,
  () => {
    let looks = 0;
    const stuck = Object.defineProperty(new IoUring(1, 2), "hasBacklog", {
      get: () => ++looks < 100,
    });
    stuck.fetchBacklog();
    expect(looks).toBe(2);
  },
);
