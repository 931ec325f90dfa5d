/** One ring: the order of its completions, and calls of the kernel that fail. */

import { toArrayBuffer } from "bun:ffi";
import { describe, expect, test } from "bun:test";
import { writeSync } from "node:fs";
import type { StreamSocket } from "../../../src/base/net/stream-socket.ts";
import { IoUring } from "../../../src/base/ring/io-uring.ts";
import { ReceiveBuffers } from "../../../src/base/ring/receive-buffers.ts";
import { Errno, systemCalls } from "../../../src/base/ring/system-calls.ts";
import { Transfers } from "../../../src/base/ring/transfers.ts";
import { whyNoRing } from "../../support/io-uring.ts";

const EBADF = 9;

describe.skipIf(whyNoRing !== "")(`IoUring${whyNoRing}`, () => {
  /** A ring whose next calls fail with `errors`. */
  function failingRing(errors: number[], shortages: string[] = []): IoUring {
    const calls = systemCalls();
    const { syscall } = calls;
    const errno = new Int32Array(toArrayBuffer(calls.__errno_location()!, 0, 4));
    let isMade = false;
    const failing = (...given: Parameters<typeof syscall>): number => {
      if (!isMade || errors.length === 0) return syscall(...given);
      errno[0] = errors.shift()!;
      return -1;
    };
    Object.assign(calls, { syscall: failing });
    try {
      return new IoUring(2, 2, "deferred", (error) => shortages.push(error));
    } finally {
      isMade = true;
      Object.assign(calls, { syscall });
    }
  }

  test("pauses while the kernel has no memory, reports that once, and goes on", () => {
    const shortages: string[] = [];
    const ring = failingRing(new Array<number>(150).fill(Errno.ENOMEM), shortages);
    ring.alarm(7, 1);
    const startMs = performance.now();
    ring.submit(1);
    expect(performance.now() - startMs).toBeGreaterThan(100);
    ring.next();
    expect([ring.tag, shortages]).toEqual([7, ["ENOMEM"]]);
  });

  test("takes an unexpected error for final only when it comes twice", () => {
    const ring = failingRing([EBADF, Errno.ETIME, EBADF, EBADF]);
    for (let call = 0; call < 3; call++) ring.wait(1, 1, 1);
    expect(() => ring.wait(1, 1, 1)).toThrow("io_uring_enter failed with EBADF");
  });

  test("completes the receive of a socket that was just answered before that of later input", async () => {
    const accepted: number[] = [];
    const descriptorOf = (socket: unknown) => (socket as StreamSocket).fd!;
    using listener = Bun.listen({
      ...{ hostname: "127.0.0.1", port: 0 },
      socket: { open: (socket) => void accepted.push(descriptorOf(socket)), data() {} },
    });
    const peers = [];
    for (const count of [1, 2]) {
      const place = { hostname: "127.0.0.1", port: listener.port };
      peers.push(await Bun.connect({ ...place, socket: { data() {} } }));
      while (accepted.length < count) await Bun.sleep(1);
    }
    const [answered, watched] = accepted as [number, number];
    const ring = new IoUring(4, 4);
    new ReceiveBuffers(ring, new Transfers());
    ring.receive(watched, watched);
    ring.submit();
    for (const peer of peers) writeSync(descriptorOf(peer), "PING\r\n");
    while (!ring.hasBacklog) Bun.sleepSync(1);
    ring.receive(answered, answered);
    ring.submit(2);
    ring.next();
    for (const peer of peers) peer.terminate();
    expect([ring.tag, ring.result]).toEqual([answered, 6]);
  });
});
