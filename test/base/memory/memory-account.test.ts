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
      await (random.chance(0.05)
        ? account.takeOverdraft(holder, bytes)
        : account.take(holder, bytes));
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
  for (let next = 0; (next === 0 || open.size > 0) && clock.monotonicMs() < 30_000;) {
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
  return { seed, open: open.size, left, isWithin: peakBytes <= 100 + (mayForward ? 4 : 1) * 400 };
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

test("MemoryAccount gives the overdraft to the oldest request, not to the one that began to wait first", () => {
  const account = new MemoryAccount(LIMIT);
  const [older, newer] = [holderOf(), holderOf()];
  void account.take(older, 10);
  const giveBack = takeMemory(account);
  for (const holder of [newer, older]) void account.take(holder, 200);
  giveBack();
  expect([older.heldBytes, newer.heldBytes]).toEqual([210, 0]);
});

test("MemoryAccount lets a second kind overdraw only while the first is away", () => {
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

test("MemoryAccount has an overdraft wait until caches have made room, and times the wait", () => {
  const [account, holder, clock] = [new MemoryAccount(LIMIT), holderOf(), new SimulatedClock(0)];
  account.clock = clock;
  account.setHeadroom(150, false);
  void account.take(holder, 200);
  clock.advance(500);
  account.review();
  expect([holder.heldBytes, account.lackedBytes]).toEqual([0, 200]);
  account.setHeadroom(200, false);
  expect([holder.heldBytes, account.waits]).toEqual([
    200,
    { count: 1, totalMs: 500, longestMs: 500, refusedCount: 0 },
  ]);
});

test("MemoryAccount refuses bytes that are not finite, and keeps its sum", () => {
  const account = new MemoryAccount(LIMIT);
  expect(() => account.take(holderOf(), Number.NaN)).toThrow("not finite");
  expect(() => account.give(holderOf(), Number.NaN)).toThrow("not finite");
  expect(account.heldBytes).toBe(0);
});

test("MemoryAccount ends an overdraft that fits the pool, unless its holder has asked for it", () => {
  const [account, holders] = [new MemoryAccount(LIMIT), [holderOf(), holderOf(), holderOf()]];
  void account.take(holders[0], 200);
  account.give(holders[0], 190);
  for (const holder of holders.slice(1)) void account.takeOverdraft(holder, 200);
  for (let count = 0; count < 3; count++) account.review();
  expect(holders.map(({ heldBytes }) => heldBytes)).toEqual([10, 1, 0]);
});

test.each([
  [false, 150],
  [true, 300],
])(
  "MemoryAccount lets one client pass an overdue one, if that is away: %p",
  (isAway, heldBytes) => {
    const [account, clock] = [new MemoryAccount(LIMIT), new SimulatedClock(0)];
    account.clock = clock;
    for (let count = 0; count < 3; count++)
      void account.take({ ...holderOf(), isAway: () => isAway }, 150);
    const held = [1000, 5000, 5000].map((ms) => {
      clock.advance(ms);
      account.review();
      return account.heldBytes;
    });
    expect(held).toEqual([150, heldBytes, heldBytes]);
  },
);

test("a command that was spilled gets its memory back before requests that have not begun", () => {
  const account = new MemoryAccount(LIMIT);
  const holders = [holderOf(), holderOf(), { ...holderOf(), wasSpilled: true }];
  for (const holder of holders) void account.take(holder, 300);
  account.give(holders[0], 300);
  expect(holders.map(({ heldBytes }) => heldBytes)).toEqual([0, 0, 300]);
});
