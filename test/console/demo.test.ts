/** The demo's load and count, against a store in a Map; and the end of a node's clock and disk. */
import { describe, expect, test } from "bun:test";
import { type DemoLink, Ledger } from "../../src/app/playground/ledger.ts";
import { NodeLifetime } from "../../src/app/playground/life.ts";
import { DemoLoad } from "../../src/app/playground/load.ts";
import type { DemoBounds } from "../../src/console/api/demo-state.ts";
import type { ReplyValue } from "../../src/tools/client/reply-value.ts";
import { MemoryFileSystem } from "../support/memory-file-system.ts";
import { SimulatedClock } from "../support/simulated-clock.ts";

const setIdOf = (key: string) => (Number(key.slice("dkv-demo:".length)) % 2 === 0 ? "even" : "odd");

class MapLink implements DemoLink {
  readonly values = new Map<string, ReplyValue>();
  /** This set refuses writes. */
  pausedSetId = "";

  ask(commands: readonly (readonly string[])[]): Promise<ReplyValue[]> {
    return Promise.resolve(commands.map((command) => this.run(command)));
  }

  run([name, key, value]: readonly string[]): ReplyValue {
    if (name === "GET") return this.values.get(key!) ?? null;
    if (setIdOf(key!) === this.pausedSetId) return new Error("TRYAGAIN no writer");
    this.values.set(key!, value!);
    return "OK";
  }

  close(): void {
    // It has no connection.
  }
}

describe("Ledger.count", () => {
  function written(count: number) {
    const ledger = new Ledger("a");
    const link = new MapLink();
    for (let index = 0; index < count; index++) ledger.note(index, link.run(ledger.writeOf(index)));
    return { ledger, link };
  }

  test("counts a key as lost that was deleted, changed, or left by another load", async () => {
    const { ledger, link } = written(450);
    expect(await ledger.count(link)).toMatchObject({ answered: 450, found: 450, lost: 0 });
    link.values.delete("dkv-demo:7");
    link.run(new Ledger("b").writeOf(200));
    link.values.set("dkv-demo:449", new Error("WRONGTYPE Operation against a key"));
    expect(await ledger.count(link)).toMatchObject({
      answered: 450,
      found: 447,
      lost: 3,
      lostKeys: ["dkv-demo:7", "dkv-demo:200", "dkv-demo:449"],
    });
  });

  test("counts a key that it could not read as neither found nor lost", async () => {
    const { ledger, link } = written(450);
    link.values.set("dkv-demo:3", new Error("TRYAGAIN no writer"));
    const expected = { found: 199, lost: 0, unread: 251, readError: "TRYAGAIN no writer" };
    expect(await ledger.count(link)).toMatchObject(expected);
    const ended = { ask: () => Promise.resolve([]), close: () => undefined };
    expect(await ledger.count(ended)).toMatchObject({ found: 0, lost: 0, unread: 450 });
  });

  test("keeps writes with an unknown outcome, and refused ones, apart from the answered", async () => {
    const { ledger, link } = written(2);
    link.run(ledger.writeOf(2));
    const replies = [new Error("UNKNOWN its outcome"), undefined, new Error("NOREPLICAS")];
    const outcomes = replies.map((reply, at) => ledger.note(2 + at, reply));
    expect(outcomes).toEqual(["unknown", "unknown", "refused"]);
    const expected = { answered: 2, found: 2, lost: 0, unknown: 2, unknownFound: 1 };
    expect(await ledger.count(link)).toMatchObject(expected);
  });
});

describe("DemoLoad", () => {
  function started(bounds: DemoBounds) {
    const clock = new SimulatedClock(0);
    const link = new MapLink();
    const onFatal = (error: Error) => expect(error).toBeUndefined();
    const load = new DemoLoad({ id: "a", bounds, clock, connect: () => link, setIdOf, onFatal });
    const pass = async (totalMs: number) => {
      for (let passedMs = 0; passedMs < totalMs; passedMs += 25) {
        await new Promise(setImmediate);
        clock.advance(25);
      }
      await new Promise(setImmediate);
    };
    return { load, link, pass };
  }

  test.each([
    ["keys", { keysMax: 100, durationMsMax: 60_000 }, 100],
    ["time", { keysMax: 1000, durationMsMax: 100 }, 64],
  ])("ends at its bound in %s, and then counts", async (_, bounds, answered) => {
    const { load, link, pass } = started(bounds);
    await pass(500);
    expect(link.values.size).toBe(answered);
    expect(load.state).toMatchObject({ isRunning: false, count: { answered, found: answered } });
  });

  test("measures the pause of the set whose writer was killed, and counts after it", async () => {
    const { load, link, pass } = started({ keysMax: 5000, durationMsMax: 60_000 });
    await pass(200);
    link.pausedSetId = "odd";
    load.noteKill("odd", 7001);
    await pass(575);
    load.noteWriter("even", 7005);
    load.noteWriter("odd", 7002);
    link.pausedSetId = "";
    expect(load.state.count).toBeUndefined();
    await pass(600);
    const { failovers, timeline, count, refused } = load.state;
    expect(failovers).toEqual([
      { setId: "odd", killedPort: 7001, atMs: 200, successorPort: 7002, pauseMs: 600 },
    ]);
    expect(timeline.answeredBySet["even"]).toEqual([64, 64, 64, 64, 64, 64]);
    expect(timeline.answeredBySet["odd"]).toEqual([64, 8, 0, 0, 64, 64]);
    expect(refused).toBe(23 * 8);
    expect(count!.found).toBe(count!.answered);
  });
});

test("NodeLifetime.end stops timers and changes of files, and keeps what was written", async () => {
  const clock = new SimulatedClock(0);
  const disk = new MemoryFileSystem();
  const life = new NodeLifetime(clock, disk);
  const ran: string[] = [];
  life.fileSystem.makeDirectory("/node");
  const file = life.fileSystem.open("/node/log", "create");
  file.write(Buffer.from("before"), 0);
  life.clock.after(1, () => ran.push("in time"));
  clock.advance(1);
  life.clock.after(1, () => ran.push("after"));
  life.clock.every(1, () => ran.push("every"));
  life.clock.immediate(() => ran.push("immediate"));
  void file.syncAsync().then(() => ran.push("synced"));
  await life.end();
  life.clock.after(1, () => ran.push("later"));
  file.write(Buffer.from("and afterwards"), 0);
  life.fileSystem.open("/node/log", "create").truncate(0);
  life.fileSystem.remove("/node/log");
  clock.advance(5);
  clock.runImmediates();
  await new Promise(setImmediate);
  expect(ran).toEqual(["in time"]);
  expect(disk.open("/node/log", "read").size()).toBe("before".length);
});
