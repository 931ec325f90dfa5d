/** The scheduler, with a clock that only work advances. */
import { expect, test } from "bun:test";
import { watchPassing } from "../../src/base/memory/passing-buffer.ts";
import { QUOTA_MS, Scheduler, WorkGroup } from "../../src/base/scheduler.ts";

const { URGENT, LONG, UPKEEP } = WorkGroup;
const STEP_MS = 0.125;

class Loop {
  nowMs = 0;
  immediates = [];
  scheduler = new Scheduler({
    monotonicMs: () => this.nowMs,
    immediate: (action) => this.immediates.push(action),
  });

  /** Starts work that never ends. */
  start(group, stepMs = STEP_MS) {
    const work = { spentMs: 0, stepMs };
    const run = async () => {
      for (;;) {
        await this.scheduler.nextTurn(group);
        do {
          this.nowMs += work.stepMs;
          work.spentMs += work.stepMs;
        } while (!this.scheduler.shouldYield());
      }
    };
    void run();
    return work;
  }

  /** Starts a session that queues again after each run. */
  open(costMs) {
    const session = { briefScore: 0, waitedMs: Number.POSITIVE_INFINITY };
    const queue = (sinceMs) =>
      this.scheduler.queueSession(session, () => {
        session.waitedMs = this.nowMs - sinceMs;
        this.nowMs += costMs;
        queue(this.nowMs);
      });
    queue(this.nowMs);
    return session;
  }

  /** Runs sessions with new input until one has to queue. */
  fillTurn() {
    for (let count = 0; count < 1000 && !this.scheduler.isTurnOver; count++) {
      this.scheduler.beginRun();
      this.nowMs += STEP_MS;
      this.scheduler.endRun({ briefScore: 0 });
    }
  }

  /** Runs turns, of which other work takes `othersMs`. Returns the longest round. */
  async run(turns, othersMs = 0) {
    let longestMs = 0;
    for (let turn = 0; turn < turns; turn++) {
      this.nowMs += othersMs;
      const sinceMs = this.nowMs;
      for (const action of this.immediates.splice(0)) await action();
      longestMs = Math.max(longestMs, this.nowMs - sinceMs);
    }
    return longestMs;
  }
}

test("all waiting work together takes one quota of a turn, and each piece gets the same time", async () => {
  const loop = new Loop();
  const jobs = Array.from({ length: 200 }, () => loop.start(LONG));
  expect(await loop.run(400)).toBe(QUOTA_MS);
  expect(new Set(jobs.map(({ spentMs }) => spentMs))).toEqual(new Set([2 * QUOTA_MS]));
});

test("the immediates of a turn do not grow with the number of waiters", async () => {
  const loop = new Loop();
  for (let count = 0; count < 10_000; count++) loop.start(LONG);
  await loop.run(2);
  expect(loop.immediates.length).toBeLessThan(200);
});

test("groups divide the time by their shares, however many waiters they have", async () => {
  const loop = new Loop();
  for (let count = 0; count < 20; count++) loop.start(LONG);
  const [urgent, upkeep] = [loop.start(URGENT), loop.start(UPKEEP)];
  await loop.run(1300);
  expect(urgent.spentMs / loop.nowMs).toBeCloseTo(8 / 13, 2);
  expect(upkeep.spentMs / loop.nowMs).toBeCloseTo(1 / 13, 2);
});

test("upkeep keeps a fifth of the time beside sessions that fill each turn", async () => {
  const loop = new Loop();
  const upkeep = loop.start(UPKEEP);
  await loop.run(200, 10);
  expect(upkeep.spentMs / loop.nowMs).toBeCloseTo(0.2, 2);
});

test("a round after a stall of the process is short", async () => {
  const loop = new Loop();
  loop.start(URGENT);
  expect(await loop.run(3, 5000)).toBeLessThanOrEqual(10);
});

test("a group saves up no time while it has no work", async () => {
  const loop = new Loop();
  const job = loop.start(LONG);
  await loop.run(1000);
  job.spentMs = 0;
  loop.start(UPKEEP);
  await loop.run(10);
  expect(job.spentMs).toBeGreaterThanOrEqual(7 * QUOTA_MS);
});

test("a group continues soon after the process has stood still in its step", async () => {
  const loop = new Loop();
  const upkeep = loop.start(UPKEEP, 5000);
  loop.start(LONG);
  await loop.run(2);
  upkeep.stepMs = STEP_MS;
  await loop.run(100);
  expect(upkeep.spentMs).toBeGreaterThan(5000);
});

test("work that waits again continues in a later turn, also if time is left", async () => {
  const loop = new Loop();
  loop.open(0.001);
  await loop.run(5);
  expect(loop.nowMs).toBeCloseTo(0.005, 6);
});

test("a session with brief commands waits for one turn, not for a round of long ones", async () => {
  const loop = new Loop();
  const [brief] = [0.5, ...new Array(100).fill(2)].map((costMs) => loop.open(costMs));
  await loop.run(1000);
  expect(brief.waitedMs).toBeLessThanOrEqual(2);
});

test("a crowd with brief commands leaves half of the time to long ones", async () => {
  const loop = new Loop();
  const costsMs = [...new Array(8).fill(1.25), ...new Array(500).fill(0.1)];
  const [long] = costsMs.map((costMs) => loop.open(costMs));
  await loop.run(1000);
  expect(long.waitedMs).toBeLessThan(22);
});

test("work that cannot yield lets heartbeats and the memory guard run every few milliseconds", () => {
  const loop = new Loop();
  let looks = 0;
  watchPassing(() => looks++);
  for (; loop.nowMs <= 100; loop.nowMs++) loop.scheduler.shouldYield();
  watchPassing(undefined);
  expect(looks).toBe(20);
});

test("a crowd with new input has to queue after a part of it has filled the turn", async () => {
  const loop = new Loop();
  loop.fillTurn();
  expect(loop.nowMs).toBeWithin(10, 20);
  await loop.run(1);
  expect(loop.scheduler.isTurnOver).toBe(false);
});

test("a session that has queued may run, although new input has filled the turn", async () => {
  const loop = new Loop();
  const seen: boolean[] = [];
  loop.scheduler.queueSession({ briefScore: 0 }, () => seen.push(loop.scheduler.isTurnOver));
  loop.fillTurn();
  await loop.run(1);
  expect(seen).toEqual([false]);
});

test("a session does not inherit the quota of earlier work", () => {
  const loop = new Loop();
  loop.scheduler.shouldYield();
  loop.nowMs += 100;
  loop.scheduler.beginRun();
  expect(loop.scheduler.shouldYield()).toBe(false);
});

test("steps that are too short for the clock starve no other group", async () => {
  const loop = new Loop();
  const spin = (): void => void loop.scheduler.nextTurn(URGENT).then(spin);
  for (let count = 0; count < 200; count++) spin();
  const upkeep = loop.start(UPKEEP);
  await loop.run(3);
  expect(upkeep.spentMs).toBeGreaterThan(0);
});

test("a session with one command passes a crowd with pipelines, which is still served in order", async () => {
  const loop = new Loop();
  const served = [];
  const queue = (name, bytes) => {
    const run = () => {
      served.push(name);
      loop.nowMs += STEP_MS;
      if (name === "single") loop.immediates.push(() => queue(name, bytes));
    };
    loop.scheduler.queueSession({ briefScore: 8 }, run, bytes);
  };
  const crowd = Array.from({ length: 100 }, (_, index) => index);
  for (const name of crowd) queue(name, 2000);
  await loop.run(1);
  const before = served.length;
  for (let count = 0; count < 10; count++) queue("single", 30);
  await loop.run(600);
  expect(served.indexOf("single")).toBe(before);
  expect(served.filter((name) => name !== "single")).toEqual(crowd);
});
