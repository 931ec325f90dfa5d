/** Feed against a model of a writer that fails as a script says. */
import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { SystemClock } from "../../../src/base/clock.ts";
import type { ByteConnection } from "../../../src/migration/psync/byte-connection.ts";
import { CommandCutter } from "../../../src/migration/psync/cutter.ts";
import { Feed, type FeedOptions, FeedStop } from "../../../src/migration/psync/feed.ts";
import { Wakeup } from "../../../src/migration/psync/wakeup.ts";
import { Obstacles } from "../../../src/rdb/obstacles.ts";
import { ReplySplitter } from "../../../src/resp/reply-splitter.ts";
import { decodeReply, encodeRequest } from "../../support/raw-connection.ts";

/** What becomes of an EXEC. */
const FAULTS = ["none", "lost before", "lost after", "unknown before", "unknown after"] as const;
type Fault = (typeof FAULTS)[number];

class HastyClock extends SystemClock {
  override after(_delayMs: number, action: () => void) {
    const timer = setImmediate(action);
    return { cancel: () => clearImmediate(timer) };
  }
}

function answerWhenQueued(name: string): string {
  if (name === "TS.ADD") return "-ERR unknown command 'TS.ADD'";
  if (name === "TS.DEL") return "-NOPERM no";
  return name === "NOSUCH" ? "-ERR unknown command" : "+QUEUED";
}

/** `ADD x` appends to `units`. `NOSUCH` is refused when it is queued, `BAD` when it runs. */
class ModelWriter {
  readonly units: string[][] = [];
  mark: string | undefined = undefined;
  faults: Fault[] = [];
  commandsMax = Infinity;
  readonly setId = crypto.randomUUID();

  connect = (): Promise<ByteConnection> => {
    const replies: Buffer[] = [];
    const changed = new Wakeup();
    let queued: string[][] = [];
    let isOpen = true;
    const splitter = new ReplySplitter((request) => {
      if (!isOpen) return;
      const words = decodeReply(request, 0)[0] as string[];
      if (words[0] === "MULTI") queued = [];
      const reply = this.#answer(words, queued);
      if (reply === undefined) isOpen = false;
      else replies.push(Buffer.from(`${reply}\r\n`));
    });
    return Promise.resolve({
      send: (bytes) => {
        splitter.push(bytes);
        changed.wake();
        return Promise.resolve(isOpen);
      },
      read: async () => {
        while (isOpen && replies.length === 0) await changed.wait();
        return replies.shift();
      },
      close: () => {
        isOpen = false;
        changed.wake();
      },
    });
  };

  #answer(words: string[], queued: string[][]): string | undefined {
    if (words[0] === "MULTI") return "+OK";
    if (words[1] === "MYSHARDID") return `+${this.setId}`;
    if (words[1] === "OPEN") this.mark ??= "";
    if (words[1] === "OPEN") return `$${this.mark!.length}\r\n${this.mark}`;
    if (words[1] === "CLOSE") this.mark = undefined;
    if (words[1] === "RELEASE") return "-ERR unknown subcommand 'RELEASE'. Try FEED HELP.";
    if (words[0] !== "EXEC") queued.push(words);
    if (words[0] !== "EXEC") return answerWhenQueued(words[0]!);
    const fault = this.faults.shift() ?? "none";
    const reply = fault.endsWith("before") ? "" : this.#exec(queued);
    if (fault.startsWith("lost")) return undefined;
    return fault === "none" ? reply : "-UNKNOWN the write may or may not come to be";
  }

  #exec(queued: string[][]): string {
    const commands = queued.slice(1, -1);
    const [, , , from, to] = queued.at(-1)!;
    const bad = queued.findIndex(([name]) => name === "BAD");
    if (commands.some(([name]) => answerWhenQueued(name!) !== "+QUEUED")) return "-EXECABORT";
    if (bad >= 0) return `-FEEDERROR ${bad} WRONGTYPE no`;
    if (commands.length > this.commandsMax) return "-OOM the transaction writes too much";
    if (from !== this.mark) return `-FEEDMARK ${this.mark}`;
    this.mark = to;
    this.units.push(commands.map(([, value]) => value!));
    return `*${queued.length}${"\r\n+OK".repeat(queued.length)}`;
  }
}

function feedOf(writer: ModelWriter, options: Partial<FeedOptions> = {}): Feed {
  return new Feed({ source: "s", connect: writer.connect, clock: new HastyClock(), ...options });
}

/** Each group is a command or a transaction. Batches end about every `bytes`. */
async function applyAll(feed: Feed, groups: readonly string[][][], bytes: number): Promise<void> {
  const commands = groups.flatMap((group) =>
    group.length > 1 ? [["MULTI"], ...group, ["EXEC"]] : group,
  );
  const stream = Buffer.concat(commands.map(encodeRequest));
  const cutter = new CommandCutter({ offset: 0, database: 0 });
  const applied: Promise<void>[] = [];
  await feed.open();
  for (let at = 0; at < stream.length;) {
    at += cutter.fill((into) => stream.copy(into, 0, at, at + bytes));
    for (let batch = cutter.next(); batch; batch = cutter.next())
      applied.push(feed.apply(batch, "id"));
  }
  await Promise.all(applied).finally(() => feed.close());
}

const groups = fc
  .array(fc.constantFrom(1, 1, 1, 2, 5), { minLength: 1, maxLength: 30, size: "max" })
  .map((sizes) =>
    sizes.map((size, group) => Array.from({ length: size }, (_, at) => ["ADD", `${group}.${at}`])),
  );
const faults = fc.array(fc.constantFrom(...FAULTS), { maxLength: 12 });
const bytes = fc.integer({ min: 20, max: 600 });
const valuesOf = (all: readonly string[][][]) => all.flat().map(([, value]) => value!);

test("every command is applied once through failures, a lack of memory, and a second run", async () => {
  const limit = fc.constantFrom(3, 1000);
  await fc.assert(
    fc.property(groups, faults, fc.tuple(bytes, bytes), limit, async (all, script, sizes, max) => {
      const writer = Object.assign(new ModelWriter(), { faults: [...script], commandsMax: max });
      const warnings: string[] = [];
      const options = { warn: (text: string) => warnings.push(text) };
      await applyAll(feedOf(writer, options), all.slice(0, all.length >> 1), sizes[0]);
      await applyAll(feedOf(writer, options), all, sizes[1]);
      expect(writer.units.flat()).toEqual(valuesOf(all));
      const isDivided = writer.units.some((unit) => unit[0]?.endsWith(".0") === false);
      expect(isDivided).toBe(all.some((group) => group.length > max));
      expect(warnings.some((text) => text.includes("applied in parts"))).toBe(isDivided);
    }),
  );
});

test("skipping modules counts each refused command of a series once, and keeps its transaction whole", async () => {
  const names = fc.array(fc.constantFrom("ADD", "ADD", "TS.DEL", "TS.ADD"), { minLength: 1 });
  await fc.assert(
    fc.property(groups, faults, bytes, names, async (plain, script, size, cycle) => {
      let count = 0;
      const all = plain.map((group) =>
        group.map((words) => words.with(0, cycle[count++ % cycle.length]!)),
      );
      const kept = valuesOf(all.map((group) => group.filter(([name]) => name === "ADD")));
      const writer = Object.assign(new ModelWriter(), { faults: [...script] });
      const obstacles = new Obstacles(["modules"]);
      await applyAll(feedOf(writer, { obstacles }), all, size);
      expect(writer.units.flat()).toEqual(kept);
      expect(obstacles.tallies[0]?.count ?? 0).toBe(count - kept.length);
      const parts = writer.units.flatMap((unit) => [
        ...new Set(unit.map((value) => value.split(".")[0])),
      ]);
      expect(parts).toEqual([...new Set(parts)]);
    }),
    { numRuns: 50 },
  );
});

test("an error stops the feed exactly before its command or transaction", async () => {
  const name = fc.constantFrom("BAD", "NOSUCH");
  await fc.assert(
    fc.property(
      groups,
      faults,
      bytes,
      fc.tuple(fc.nat(), name),
      async (given, script, size, [at, bad]) => {
        const all = structuredClone(given);
        const group = at % all.length;
        const command = all[group]![at % all[group]!.length]!;
        command[0] = bad;
        const writer = Object.assign(new ModelWriter(), { faults: [...script] });
        const error = await applyAll(feedOf(writer), all, size).catch((thrown) => thrown);
        expect(error).toBeInstanceOf(FeedStop);
        expect(error.message).toStartWith(`${bad} "${command[1]}" was refused: `);
        expect(writer.units.flat()).toEqual(valuesOf(all.slice(0, group)));
      },
    ),
  );
});

test("a feed that another client has closed or moved ends, and records nothing", async () => {
  for (const [mark, message] of [
    [undefined, "closed by another client"],
    ["other:1:0", "another process uses it"],
  ] as const) {
    const writer = new ModelWriter();
    const feed = feedOf(writer);
    await feed.open();
    await feed.begin({ id: "id", offset: 0, database: 0 });
    writer.mark = mark;
    await expect(applyAll(feed, [[["ADD", "1"]]], 100)).rejects.toThrow(message);
    expect([writer.mark, writer.units.flat()]).toEqual([mark, []]);
  }
});

test("a feed sends nothing to another replica set that has got its writer's address", async () => {
  const own = Object.assign(new ModelWriter(), { faults: ["lost before"] });
  const other = Object.assign(new ModelWriter(), { mark: "" });
  const reached = [own, other];
  const connect = () => (reached.shift() ?? own).connect();
  await applyAll(feedOf(own, { connect, isOfSeveralSets: true }), [[["ADD", "a"]]], 100);
  expect([own.units, other.units]).toEqual([[["a"]], []]);
});

test("a feed without patience fails with the passing refusal", async () => {
  const writer = Object.assign(new ModelWriter(), { faults: ["unknown before"] });
  const applied = applyAll(feedOf(writer, { patienceMs: 0 }), [[["ADD", "1"]]], 100);
  await expect(applied).rejects.toThrow("UNKNOWN");
});

test.each([[[]], [["AUTH", "pw"]]])(
  "end() passes a writer that never answers: %j",
  async (auth) => {
    const writer = new ModelWriter();
    writer.mark = "";
    const closed = Promise.withResolvers<undefined>();
    const frozen: ByteConnection[] = [
      {
        send: () => Promise.resolve(true),
        read: () => closed.promise,
        close: () => closed.resolve(undefined),
      },
    ];
    const connect = async () => frozen.shift() ?? (await writer.connect());
    await new Feed({ source: "s", connect, auth, clock: new HastyClock() }).end();
    expect(writer.mark).toBeUndefined();
  },
);

test("a feed fails if the writer refuses FEED RELEASE", async () => {
  const feed = feedOf(new ModelWriter());
  await feed.open();
  await expect(feed.tellRelease("8.0.0")).rejects.toThrow("RELEASE");
  feed.close();
});
