/** A replica set's messages over a transport: whole, with their frames, and lost where the contract says so. */
import { expect, test } from "bun:test";
import { takeCopy } from "../../../src/base/memory/loans.ts";
import { SHIPPED_BYTES_MAX } from "../../../src/cluster/member/frame-shipper.ts";
import { TransportPeers } from "../../../src/cluster/node/transport-peers.ts";
import type { Append, Message } from "../../../src/cluster/replication/message.ts";
import type { Transport } from "../../../src/cluster/transport/transport.ts";
import { ArenaPool } from "../../../src/wal/segment.ts";
import { MemoryNetwork } from "../../support/memory-transport.ts";
import { CoordinatedWorld } from "./coordinated-world.ts";

const A = "a".repeat(40);
const B = "b".repeat(40);
const PURPOSES = ["control", "replication", "bulk"] as const;
const SEAL: Message = { type: "seal", epoch: 7 };
const APPEND: Append = {
  ...{ type: "append", epoch: 1, sequence: 1, round: 0, commit: 0, durableOnAll: 0 },
  ...{ previous: { epoch: 0, index: 0 }, runs: [{ epoch: 1, first: 1 }], last: 1 },
  ...{ sendTime: 1, leaseMs: 1000, isQuorate: true },
};

function start(isOfSet = true) {
  const world = new CoordinatedWorld(1);
  const network = new MemoryNetwork({
    clock: world.clock,
    latencyMs: () => 1,
    ...{ retryMs: 20, silenceMs: 200, queueBytes: 1 << 20 },
  });
  const nodes = [A, B].map((nodeId) => {
    const transport = network.start(nodeId, 1, { host: nodeId, port: 1 });
    const got: { from: string; message: Message; frames: string | undefined }[] = [];
    const links: string[] = [];
    const room: string[] = [];
    const bulk: Uint8Array[][] = [];
    const moves: number[] = [];
    const notices: Uint8Array[] = [];
    const peers = new TransportPeers(transport, world.clock, world.logger, {
      ofSet: [],
      ofAll: [],
    });
    peers.start({
      receive: (from, message, frames) =>
        got.push({ from, message, frames: frames && Buffer.from(frames).toString("hex") }),
      receiveMove: (_, head) => void moves.push(head[0]!),
      receiveNotice: (notice) => void notices.push(notice.slice()),
      receiveBulk: (_, parts) => void bulk.push(parts.map((part) => part.slice())),
      onRoom: (node) => void room.push(node),
      onLink: (node, isUp) => void links.push(`${node[0]} ${isUp ? "up" : "down"}`),
    });
    const other = nodeId === A ? B : A;
    peers.setPeers(new Map([[other, { host: other, port: 1, isOfSet }]]));
    return { transport, peers, got, links, bulk, notices, room, moves };
  });
  const isLinked = ({ transport }: (typeof nodes)[number]) =>
    PURPOSES.every((purpose) => transport.link(transport.nodeId === A ? B : A, purpose));
  world.until("connected", () => !isOfSet || nodes.every(isLinked));
  return { world, network, a: nodes[0]!, b: nodes[1]! };
}

test("a writer that may pause sends each heartbeat twice, and other messages once", () => {
  const { world, a, b } = start();
  const heartbeat = { ...APPEND, runs: [], last: 0 };
  a.peers.mayPause = () => true;
  a.peers.send(B, SEAL, undefined);
  a.peers.send(B, heartbeat, undefined);
  world.until("there", () => b.got.length >= 3);
  expect(b.got.map(({ message }) => message)).toEqual([SEAL, heartbeat, heartbeat]);
});

test("messages arrive, those with frames as they were when they were sent", () => {
  const { world, a, b } = start();
  a.peers.send(B, SEAL, undefined);
  const frames = Uint8Array.from([1, 2, 3]);
  a.peers.send(B, APPEND, frames);
  // Of an arena that is another segment's by now.
  frames.fill(0);
  world.until("there", () => b.got.length === 2);
  const bySize = b.got.toSorted((x, y) => (x.frames?.length ?? 0) - (y.frames?.length ?? 0));
  expect(bySize).toEqual([
    { from: A, message: SEAL, frames: undefined },
    { from: A, message: APPEND, frames: "010203" },
  ]);
  expect(a.got).toEqual([]);
});

test("a notice about the backup arrives, and is not taken for a part of a checkpoint", () => {
  const { world, a, b } = start();
  a.peers.sendNotice(B, Uint8Array.of(1, 2, 3));
  world.until("there", () => b.notices.length === 1);
  expect([[...b.notices[0]!], b.bulk]).toEqual([[1, 2, 3], []]);
});

test("frames that wait in the transport are not those of an arena, also when that gives Buffers", () => {
  const { world } = start();
  const queued: (readonly Uint8Array[])[] = [];
  const transport: Pick<Transport, "handle" | "send"> = {
    handle: () => undefined,
    send: (...[, , , parts]) => queued.push(parts) > 0,
  };
  const others = { ofSet: [], ofAll: [] };
  const peers = new TransportPeers(transport as Transport, world.clock, world.logger, others);
  const frames = Buffer.from([1, 2, 3]);
  peers.send(B, APPEND, frames);
  frames.fill(0);
  expect([...queued[0]![1]!]).toEqual([1, 2, 3]);
});

test("a long frame is copied once for all replicas, and another of its length is copied again", () => {
  const { world } = start();
  const copies: Uint8Array[] = [];
  const transport: Pick<Transport, "handle" | "send"> = {
    handle: () => undefined,
    send: (...[, , , parts]) => copies.push(parts[1]!) > 0,
  };
  const others = { ofSet: [], ofAll: [] };
  const peers = new TransportPeers(transport as Transport, world.clock, world.logger, others);
  for (const byte of [1, 1, 2]) peers.send(B, APPEND, Buffer.alloc(SHIPPED_BYTES_MAX + 8, byte));
  expect(copies[1] === copies[0]).toBe(true);
  expect(copies.map((copy) => copy.at(-1))).toEqual([1, 1, 2]);
});

test("frames for which there is no room are refused, and room is told of: then, and when a link begins", () => {
  const { world, a, b } = start();
  expect(a.room).toEqual([B]);
  const frames = new Uint8Array(400_000);
  let taken = 0;
  while (a.peers.send(B, APPEND, frames)) taken++;
  expect(taken).toBe(3);
  expect(a.peers.send(B, SEAL, undefined)).toBe(true);
  world.until("there is room", () => a.room.length === 2);
  expect(b.got).toHaveLength(taken + 1);
});

test("what is for checkpoints arrives apart, as the parts that were sent, and is let go of", () => {
  const { world, a, b } = start();
  const parts = [Uint8Array.from([1]), new Uint8Array(100_000).fill(2)];
  let released = 0;
  world.until("taken", () => a.peers.sendBulk(B, parts, () => released++));
  world.until("there", () => b.bulk.length === 1);
  expect(b.bulk[0]!.map((part) => [part.length, part[0]])).toEqual([
    [1, 1],
    [100_000, 2],
  ]);
  expect(released).toBe(1);
  expect(b.got).toEqual([]);
});

test("a link that ends and comes back is told, and what is sent meanwhile is lost", () => {
  const { world, network, a, b } = start();
  network.cut(A, B);
  world.until("down", () => a.links.includes("b down") && b.links.includes("a down"));
  a.peers.send(B, SEAL, undefined);
  network.heal(A, B);
  world.until("up", () => a.links.at(-1) === "b up" && b.links.at(-1) === "a up");
  world.pass(100);
  expect(b.got).toEqual([]);
  expect(a.links).toEqual(["b up", "b down", "b up"]);
});

test("a peer that sends what is no message loses its link", () => {
  const { world, a, b } = start();
  a.transport.send(B, "control", 0, [Buffer.from("garbage")]);
  world.until("down", () => a.links.includes("b down"));
  expect(b.got).toEqual([]);
  expect(world.lines.join()).toContain("cannot be read");
});

test("a node of another set has a bulk link only while a move uses it, and gets the first messages", () => {
  const { world, a, b } = start(false);
  const isLinked = () => a.transport.link(B, "bulk") !== undefined;
  world.pass(1000);
  expect(isLinked()).toBe(false);
  for (const byte of [1, 2]) a.peers.sendMove(B, Uint8Array.of(byte), undefined);
  world.pass(20_000);
  a.peers.sendMove(B, Uint8Array.of(3), undefined);
  world.pass(20_000);
  expect([b.moves, isLinked()]).toEqual([[1, 2, 3], true]);
  world.pass(20_000);
  expect(isLinked()).toBe(false);
  a.peers.sendMove(B, Uint8Array.of(4), undefined);
  world.until("there", () => b.moves.length === 4);
});

test("messages of a move are not held for a link that comes late", () => {
  const { world, network, a, b } = start(false);
  network.cut(A, B);
  a.peers.sendMove(B, Uint8Array.of(1), undefined);
  world.pass(2000);
  network.heal(A, B);
  world.until("linked", () => a.transport.link(B, "bulk") !== undefined);
  a.peers.sendMove(B, Uint8Array.of(2), undefined);
  world.until("there", () => b.moves.length > 0);
  expect(b.moves).toEqual([2]);
});

test("only the links to present nodes of other sets may rest", () => {
  const { world } = start();
  const rests: unknown[] = [];
  const transport: Pick<Transport, "handle" | "setPeers"> = {
    handle: () => undefined,
    setPeers: (targets) => rests.push(targets.get(B)!.mayRest),
  };
  const others = { ofSet: [], ofAll: ["forward"] } as const;
  const peers = new TransportPeers(transport as Transport, world.clock, world.logger, others);
  for (const standing of [
    { isOfSet: true },
    { isOfSet: false, isAbsent: true },
    { isOfSet: false },
  ])
    peers.setPeers(new Map([[B, { host: B, port: 1, ...standing }]]));
  expect(rests).toEqual([false, false, true]);
});

/** Sends the frames to two replicas. Returns the bytes that wait for each, and their release. */
function sendTwice(frames) {
  const { world } = start();
  const sent = [];
  const transport = {
    handle: () => undefined,
    send: (...[, , , parts, release]) => sent.push({ bytes: parts[1], release }) > 0,
  };
  const peers = new TransportPeers(transport, world.clock, world.logger, { ofSet: [], ofAll: [] });
  for (const to of [A, B]) peers.send(to, APPEND, frames);
  return sent;
}

test("the copy of a long frame is freed when the last replica has it", () => {
  const [first, second] = sendTwice(Buffer.alloc(2 * SHIPPED_BYTES_MAX, 7));
  first.release();
  expect(second.bytes.at(-1)).toBe(7);
  second.release();
  expect(second.bytes.length).toBe(0);
});

test("a wide frame is sent from its arena, which is used again only after the last replica has it", () => {
  const pool = new ArenaPool(SHIPPED_BYTES_MAX, 3);
  const take = () => pool.takeWide(3 * SHIPPED_BYTES_MAX);
  const arena = take();
  const [first, second] = sendTwice(arena.bytes.fill(7));
  pool.give(arena);
  first.release();
  expect([second.bytes.buffer === arena.shared, take() === arena]).toEqual([true, false]);
  expect(second.bytes.includes(0)).toBe(false);
  second.release();
  expect(take() === arena).toBe(true);
});

test("a long frame that is taken over stays whole, and so does a source that allows no moves", () => {
  const frame = Buffer.alloc(7 << 20, 7);
  const moved = takeCopy(takeCopy(frame).subarray(5));
  expect([frame.includes(0), moved.includes(0), moved.length]).toEqual([
    false,
    false,
    frame.length - 5,
  ]);
});

test("a wide frame that the link refuses does not keep its arena", () => {
  const { world } = start();
  const transport = { handle: () => undefined, send: () => false };
  const peers = new TransportPeers(transport, world.clock, world.logger, { ofSet: [], ofAll: [] });
  const pool = new ArenaPool(SHIPPED_BYTES_MAX, 3);
  const arena = pool.takeWide(3 * SHIPPED_BYTES_MAX);
  expect(peers.send(A, APPEND, arena.bytes)).toBe(false);
  pool.give(arena);
  expect(pool.takeWide(3 * SHIPPED_BYTES_MAX) === arena).toBe(true);
});

/** Returns the times at which messages leave within one turn of forty seconds that follows `messages`. */
function timesInLongTurn(...messages: Message[]): number[] {
  const times: number[] = [];
  let nowMs = 0;
  let queued = 0;
  const link = {
    send: () => ++queued > 0,
    flush: () => {
      for (; queued > 0; queued--) times.push(nowMs);
    },
  };
  const transport = { handle: () => undefined, send: () => true, link: () => link };
  const clock = { monotonicMs: () => nowMs, every: () => undefined };
  const peers = new TransportPeers(transport, clock, undefined, { ofSet: [], ofAll: [] });
  for (const message of messages) peers.send(B, message, undefined);
  for (; nowMs < 40_000; nowMs += 10) peers.repeatHeartbeats(nowMs === 0);
  return times;
}

test("a busy writer repeats its heartbeat before a pause and within the turn, for thirty seconds", () => {
  const heartbeat = { ...APPEND, runs: [], last: 0 };
  expect(timesInLongTurn(heartbeat)).toEqual(Array.from({ length: 201 }, (_, i) => 150 * i));
  expect(timesInLongTurn(SEAL)).toEqual([]);
  expect(timesInLongTurn(heartbeat, { type: "lease-revoked", epoch: 1 })).toEqual([]);
});

test("a late heartbeat leaves at once, and a node that the core leaves out gets no copies", () => {
  const flushed: string[] = [];
  let nowMs = 0;
  const link = (to: string) => ({ send: () => true, flush: () => flushed.push(`${to} ${nowMs}`) });
  const transport = { handle: () => undefined, send: () => true, link };
  const clock = { monotonicMs: () => nowMs, every: () => undefined };
  const peers = new TransportPeers(transport, clock, undefined, { ofSet: [], ofAll: [] });
  const heartbeat = { ...APPEND, runs: [], last: 0 };
  peers.send(A, heartbeat, undefined);
  for (nowMs of [0, 100, 4000, 4100]) peers.send(B, heartbeat, undefined);
  peers.repeatHeartbeats(true);
  expect(flushed).toEqual([`${B} 4000`, `${B} 4100`]);
});
