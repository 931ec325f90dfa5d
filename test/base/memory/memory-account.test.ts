import { expect, test } from "bun:test";
import { type HolderKind, MemoryAccount } from "../../../src/base/memory/memory-account.ts";
import { SimRandom } from "../../sim/random.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";
import { takeMemory } from "../../support/taken-memory.ts";

/** A pool of 100 bytes, and 400 for one request. */
const LIMIT = 1600;
const holderOf = (kind: HolderKind = "client") => ({ kind, heldBytes: 0, isAway: () => false });

/**
 * Requests at two nodes take memory bit by bit. Some then need a peer at the other node, which needs memory for its reply at
 * the first. Any may end early, as after a close or an error. New ones keep coming until the first 60 have ended.
 */
async function runRequests(seed: number, mayForward: boolean) {
  const random = new SimRandom(seed);
  const clock = new SimulatedClock(0);
  const accounts = [new MemoryAccount(LIMIT), new MemoryAccount(LIMIT)];
  for (const account of accounts) account.clock = clock;
  const sleep = () => new Promise<void>((resolve) => clock.after(1 + random.below(20), resolve));
  const open = new Set<number>();
  let peakBytes = 0;
  const run = async (node: number, [kind, ...later]: HolderKind[]): Promise<void> => {
    const [account, holder] = [accounts[node]!, holderOf(kind)];
    for (let steps = 1 + random.below(3); steps > 0; steps--) {
      const bytes = 1 + random.below(random.pick([10, 130]));
      await (random.chance(0.05) ? account.takeSeat(holder, bytes) : account.take(holder, bytes));
      peakBytes = Math.max(peakBytes, account.heldBytes);
      await sleep();
      if (random.chance(0.2)) account.give(holder, random.below(holder.heldBytes));
    }
    if (later.length > 0 && random.chance(0.8)) {
      holder.isAway = () => true;
      await run(1 - node, later);
    }
    account.give(holder, holder.heldBytes);
  };
  for (let next = 0; (next === 0 || open.size > 0) && clock.monotonicMs() < 30_000; ) {
    while (open.size < 30 && (next < 60 || open.values().next().value! < 60)) {
      const number = next++;
      open.add(number);
      void run(number % 2, mayForward ? ["client", "peer", "reply"] : ["client"]).then(() =>
        open.delete(number),
      );
    }
    random.pick(accounts).setHeadroom(random.pick([50, 1000, 1000]), random.chance(0.1));
    clock.advance(10);
    for (let i = 0; i < 6; i++) await undefined;
  }
  const left = accounts.flatMap((account) => [account.heldBytes, account.waitingCount]);
  return { seed, open: open.size, left, isWithin: peakBytes <= 100 + (mayForward ? 3 : 1) * 400 };
}

test.each([false, true])(
  "MemoryAccount lets every request end, keeps its bound and comes to rest; forwarding %p",
  async (mayForward) => {
    for (let seed = 1; seed <= 25; seed++)
      expect(await runRequests(seed, mayForward)).toEqual({
        seed,
        open: 0,
        left: [0, 0, 0, 0],
        isWithin: true,
      });
  },
);

test("MemoryAccount gives the seat to the oldest request, not to the one that began to wait first", () => {
  const account = new MemoryAccount(LIMIT);
  const [older, newer] = [holderOf(), holderOf()];
  void account.take(older, 10);
  const giveBack = takeMemory(account);
  for (const holder of [newer, older]) void account.take(holder, 200);
  giveBack();
  expect([older.heldBytes, newer.heldBytes]).toEqual([210, 0]);
});

test("MemoryAccount seats a second kind only while the first is away", () => {
  const account = new MemoryAccount(LIMIT);
  const client = holderOf();
  expect([client, holderOf("peer")].map((holder) => account.tryTake(holder, 200))).toEqual([
    true,
    false,
  ]);
  client.isAway = () => true;
  expect([holderOf(), holderOf("peer")].map((holder) => account.tryTake(holder, 200))).toEqual([
    false,
    true,
  ]);
});

test("MemoryAccount has a seated holder wait until caches have made room, and times the wait", () => {
  const [account, holder, clock] = [new MemoryAccount(LIMIT), holderOf(), new SimulatedClock(0)];
  account.clock = clock;
  account.setHeadroom(150, false);
  void account.take(holder, 200);
  for (let ms = 0; ms < 500; ms += 10) clock.advance(10);
  expect([holder.heldBytes, account.lackedBytes]).toEqual([0, 200]);
  account.setHeadroom(200, false);
  expect([holder.heldBytes, account.waits]).toEqual([
    200,
    { count: 1, totalMs: 500, longestMs: 500 },
  ]);
});

test("MemoryAccount refuses bytes that are not finite, and keeps its sum", () => {
  const account = new MemoryAccount(LIMIT);
  expect(() => account.take(holderOf(), Number.NaN)).toThrow("not finite");
  expect(() => account.give(holderOf(), Number.NaN)).toThrow("not finite");
  expect(account.heldBytes).toBe(0);
});

test("MemoryAccount leaves the seat to a slow holder that has asked for one", () => {
  const [account, clock, holders] = [
    new MemoryAccount(LIMIT),
    new SimulatedClock(0),
    [holderOf(), holderOf()],
  ];
  account.clock = clock;
  for (const holder of holders) void account.takeSeat(holder, 200);
  for (let ms = 0; ms < 5000; ms += 10) clock.advance(10);
  expect(holders.map(({ heldBytes }) => heldBytes)).toEqual([1, 0]);
});

test("MemoryAccount lends the unused room of a seat after a second, since one program may have both requests", () => {
  const [account, clock, holders] = [
    new MemoryAccount(LIMIT),
    new SimulatedClock(0),
    [holderOf(), holderOf(), holderOf()],
  ];
  account.clock = clock;
  for (const holder of holders) void account.take(holder, 150);
  for (let ms = 0; ms < 900; ms += 10) clock.advance(10);
  expect(account.heldBytes).toBe(150);
  for (let ms = 0; ms < 5000; ms += 10) clock.advance(10);
  expect(holders.map(({ heldBytes }) => heldBytes)).toEqual([150, 150, 0]);
});

test("MemoryAccount lends a crowd only memory that is spare", () => {
  const [account, clock] = [new MemoryAccount(LIMIT), new SimulatedClock(0)];
  account.clock = clock;
  account.spareBytes = 0;
  for (let count = 0; count < 10; count++) void account.take(holderOf(), 150);
  for (let ms = 0; ms < 2000; ms += 10) clock.advance(10);
  expect(account.heldBytes).toBe(150);
  account.spareBytes = 300;
  clock.advance(10);
  expect(account.heldBytes).toBe(300);
});

test("MemoryAccount lends a crowd that comes one by one only memory that is spare", () => {
  const [account, clock] = [new MemoryAccount(LIMIT), new SimulatedClock(0)];
  account.clock = clock;
  account.spareBytes = 0;
  for (let count = 0; count < 2; count++) void account.take(holderOf(), account.poolBytes + 1);
  for (let ms = 0; ms < 2000; ms += 10) clock.advance(10);
  for (let count = 0; count < 10; count++) void account.take(holderOf(), 5);
  expect(account.waitingCount).toBe(7);
});

test.each([
  ["one request waits, as in a program with many transactions", 1, false, true],
  ["a crowd waits", 5, false, false],
  ["the seat waits for another node", 1, true, false],
])("MemoryAccount with many holders and no spare memory: %s", (_, waitingCount, isAway, lends) => {
  const [account, clock] = [new MemoryAccount(LIMIT), new SimulatedClock(0)];
  account.clock = clock;
  account.spareBytes = 0;
  void account.take({ ...holderOf(), isAway: () => isAway }, account.poolBytes + 1);
  for (let count = 0; count < 4; count++) void account.take(holderOf(), account.poolBytes / 4);
  const holders = Array.from({ length: waitingCount }, () => holderOf());
  for (const holder of holders) void account.take(holder, 5);
  for (let ms = 0; ms < 1500; ms += 10) clock.advance(10);
  expect(account.waitingCount).toBe(waitingCount);
  for (let ms = 0; ms < 1000; ms += 10) clock.advance(10);
  expect(account.waitingCount).toBe(lends ? 0 : waitingCount);
  for (const holder of holders) account.cancel(holder);
  expect(account.tryTake(holderOf(), 5)).toBe(lends);
});

test("MemoryAccount counts holders as a crowd again after many have waited", () => {
  const [account, clock] = [new MemoryAccount(LIMIT), new SimulatedClock(0)];
  account.clock = clock;
  account.spareBytes = 0;
  for (let count = 0; count < 6; count++) void account.take(holderOf(), account.poolBytes / 4);
  for (let ms = 0; ms < 2500; ms += 10) clock.advance(10);
  expect(account.waitingCount).toBe(0);
  const crowd = Array.from({ length: 5 }, () => holderOf());
  for (const holder of crowd) void account.take(holder, account.holderBytesMax);
  expect(account.tryTake(holderOf(), 5)).toBe(false);
  clock.advance(10);
  for (const holder of crowd) account.cancel(holder);
  expect(account.tryTake(holderOf(), 5)).toBe(false);
});
