/** When the rules of `save` and a stop write the RDB file. */
import { expect, test } from "bun:test";
import { SystemClock } from "../../src/base/clock.ts";
import { UNLOGGED } from "../../src/base/logger.ts";
import { Config } from "../../src/config/config.ts";
import { type SavedFile, Saves } from "../../src/execution/saves.ts";

class SavingModel {
  nowMs = 0;
  /** How long a write takes, and why it fails. */
  writeMs = 0;
  problem: string | undefined = undefined;
  /** The seconds at which writes began. */
  readonly writes: number[] = [];
  readonly config: Config;
  readonly log = { nextSequence: 1, newestIndex: 0, durableIndex: 0 };
  readonly sources = { isLoading: false };
  readonly saves: Saves<never>;
  #file: SavedFile | undefined;

  constructor(flags: string, file?: SavedFile) {
    this.config = Config.load({ argv: flags.split(" ").filter(Boolean), environment: {} });
    this.#file = file;
    const clock = new SystemClock();
    clock.monotonicMs = () => this.nowMs;
    clock.after = (_, action) => clock.immediate(action) as never;
    const store = {
      log: this.log,
      committed: 0,
      hold: {},
      feeds: { sources: this.sources },
      statistics: { log: {} },
    };
    const statistics = { lastSaveMs: 7, noteSave() {} };
    const server = {
      config: this.config,
      clock,
      store,
      statistics,
      startedMs: 0,
      logger: UNLOGGED,
    };
    this.saves = new Saves(() => server as never, {
      inspect: () => this.#file,
      write: async () => this.#write(),
    });
  }

  #write(): string | undefined {
    this.writes.push(this.nowMs / 1000);
    this.nowMs += this.writeMs;
    if (this.problem === undefined) this.#file = { ...fileOf(this.log.nextSequence), savedMs: 0 };
    return this.problem;
  }

  /** Lets time pass up to `seconds`, with so many changes in each second. Returns the times of all writes. */
  async runTo(seconds: number, changes: number): Promise<number[]> {
    while (this.nowMs < 1000 * seconds) {
      this.nowMs += 1000;
      this.log.nextSequence += changes;
      this.saves.tick();
      while (this.saves.isRunning) await Bun.sleep(0);
    }
    return this.writes;
  }

  async stop(...words: string[]): Promise<number> {
    this.saves.planStop(words);
    await this.saves.stop();
    await this.saves.saveLast();
    return this.writes.length;
  }
}

const fileOf = (sequence?: number, hasAof = false) => ({
  savedMs: 5,
  sequence,
  hasAof,
  isInherited: false,
});

test("lines of save add up, an empty one drops them, and CONFIG SET replaces them", () => {
  const config = Config.load({
    argv: ["--save", "9", "9", "--save", "", "--save", "900 1", "--save", "60", "10"],
    environment: {},
  });
  expect(config.getString("save")).toBe("900 1 60 10");
  expect([config.set([["save", "5 0"]]), config.getString("save")]).toEqual([undefined, "5 0"]);
  for (const wrong of ["1", "0 1", "1 -1", "a b"])
    expect(config.set([["save", wrong]])).toEndWith("Invalid save parameters");
});

test.each([
  ["", []],
  ["--save 10 1", [10, 20, 30]],
  ["--save 25 1 --save 5 14", [14, 28]],
  ["--save 10 1 --bgsave-rdb no", []],
])("with %p and a change each second, files are written at %p", async (flags, times) => {
  expect(await new SavingModel(flags).runTo(30, 1)).toEqual(times);
});

test("the rules get a tenth of the time, and a failure is tried again later", async () => {
  const slow = Object.assign(new SavingModel("--save 1 1"), { writeMs: 3000 });
  expect(await slow.runTo(70, 1)).toEqual([1, 31, 61]);
  const failing = Object.assign(new SavingModel("--save 1 1"), { problem: "no room" });
  expect(await failing.runTo(12, 1)).toEqual([1, 6, 11]);
  expect(failing.saves.state).toMatchObject({ error: "no room", changeCount: 12, lastSaveMs: 7 });
});

test("after a start, the changes and the time are those of the file", async () => {
  const model = new SavingModel("--save 2 1", fileOf(1));
  expect(await model.runTo(5, 0)).toEqual([]);
  expect(model.saves.state).toMatchObject({ changeCount: 0, lastSaveMs: 5 });
  expect(await new SavingModel("--save 2 1", fileOf()).runTo(5, 0)).toEqual([2]);
});

test("an AOF is kept current without a rule", async () => {
  expect(await new SavingModel("", fileOf(1, true)).runTo(61, 1000)).toEqual([60]);
});

test("a file that Redis has left is kept current by Redis's rules, unless save is set", async () => {
  const inherited = { ...fileOf(1), isInherited: true };
  expect(await new SavingModel("", inherited).runTo(61, 1000)).toEqual([60]);
  expect(await new SavingModel("--save=", inherited).runTo(61, 1000)).toEqual([]);
  expect(await new SavingModel("", fileOf(1)).runTo(61, 1000)).toEqual([]);
});

test("no rule and no stop saves a part of a copy", async () => {
  const model = new SavingModel("--save 1 1");
  model.sources.isLoading = true;
  expect([await model.runTo(3, 1), await model.stop()]).toEqual([[], 0]);
});

test.each([
  ["", [], 0],
  ["", ["save"], 1],
  ["--save 3600 1", [], 1],
  ["--save 3600 1", ["nosave"], 0],
])("with %p a stop with %p writes %p files", async (flags, words, count) => {
  expect(await new SavingModel(flags).stop(...words)).toBe(count);
  expect(await new SavingModel(flags, fileOf(1)).stop(...words)).toBe(0);
});
