import { expect, test } from "bun:test";
import * as fc from "fast-check";
import type { CommandBatch } from "../../../src/migration/psync/batch.ts";
import {
  CommandCutter,
  CommandStreamError,
  type CutterOptions,
} from "../../../src/migration/psync/cutter.ts";
import { encodeRequest } from "../../support/raw-connection.ts";

type Command = readonly string[];

const START = { offset: 1000, database: 2 };
const encode = (commands: readonly Command[]) => Buffer.concat(commands.map(encodeRequest));

function commandsOf(batch: CommandBatch): string[][] {
  return Array.from({ length: batch.count }, (_, index) =>
    batch.words(index).map((word) => word.toString("latin1")),
  );
}

/** Cuts `bytes`, which arrive in pieces of the given lengths. */
function cut(bytes: Buffer, lengths = [bytes.length], options: Partial<CutterOptions> = {}) {
  const warnings: string[] = [];
  const cutter = new CommandCutter({ ...START, warn: (text) => warnings.push(text), ...options });
  const batches: CommandBatch[] = [];
  let error: unknown;
  try {
    for (let at = 0, turn = 0; at < bytes.length; turn++) {
      const end = Math.min(bytes.length, at + lengths[turn % lengths.length]!);
      at += cutter.fill((into) => bytes.copy(into, 0, at, end));
      for (let batch = cutter.next(); batch; batch = cutter.next()) batches.push(batch);
    }
  } catch (thrown) {
    error = thrown;
  }
  return { cutter, batches, warnings, error };
}

const value = fc.oneof(
  { weight: 30, arbitrary: fc.constantFrom("", "v", "\r\n", "*1\r\n$4\r\nPING\r\n", "\xff\0") },
  { weight: 1, arbitrary: fc.integer({ min: 1, max: 300 }).map((size) => "x".repeat(size * 1000)) },
);
const write = fc.oneof(
  value.map((text) => ["SET", "k", text]),
  fc.nat(15).map((database) => ["select", `${database}`]),
  fc.constantFrom<Command>(["INCR", "n"], ["Rename", "a", "b"], ["LPOP", "l"], ["LPOP", "l", "9"]),
);
const item = fc.oneof(
  { weight: 4, arbitrary: write.map((command): Command[] => [command]) },
  fc.array(write, { maxLength: 5 }).map((commands) => [["MULTI"], ...commands, ["exec"]]),
  fc.constantFrom<Command[]>([["PING"]], [["REPLCONF", "GETACK", "*"]]),
);
const pieces = fc
  .array(fc.oneof(fc.integer({ min: 1, max: 40 }), fc.constant(400_000)), {
    minLength: 1,
    maxLength: 20,
  })
  .map((lengths) => [...lengths, 5000]);

const isControl = ([name]: Command) => /^(multi|exec|ping|replconf)$/i.test(name!);

/** Returns each command with the offset and database after it, and the offsets at which a batch may end. */
function model(items: readonly Command[][]) {
  let { offset, database } = START;
  const rows: unknown[] = [];
  const databases = new Map<number, number>();
  for (const commands of items) {
    const end = offset + encode(commands).length;
    const last = commands.findLastIndex((command) => !isControl(command));
    for (const [index, command] of commands.entries()) {
      offset += encodeRequest(command).length;
      if (isControl(command)) continue;
      rows.push([command, database, index === last ? end : offset, index !== last]);
      if (command[0] === "select") database = Number(command[1]);
    }
    databases.set(offset, database);
  }
  return { rows, databases, offset };
}

function rowsOf(batch: CommandBatch): unknown[] {
  return commandsOf(batch).map((command, index) => [
    command,
    batch.databaseBefore(index),
    batch.offsetAfter(index),
    batch.isJoined(index),
  ]);
}

test("batches have every command once, and whole transactions, wherever the stream is cut", async () => {
  await fc.assert(
    fc.property(fc.array(item, { maxLength: 40, size: "max" }), pieces, (items, lengths) => {
      const expected = model(items);
      const { cutter, batches, error } = cut(encode(items.flat()), lengths);
      expect(error).toBeUndefined();
      expect(batches.flatMap(rowsOf)).toEqual(expected.rows);
      expect([cutter.offset, cutter.heldBytes]).toEqual([expected.offset, 0]);
      expect(batches.some((batch) => batch.wantsAck)).toBe(items.flat(2).includes("GETACK"));
      for (const batch of batches) {
        expect(batch.endDatabase).toBe(expected.databases.get(batch.endOffset)!);
        expect(batch.bytes.equals(encode(commandsOf(batch)))).toBe(true);
        const at = (batch.count + 1) >> 1;
        const halves = [batch.slice(0, at), batch.slice(at, batch.count)];
        expect(halves.flatMap(rowsOf)).toEqual(rowsOf(batch));
        if (at > 0)
          expect(rowsOf(batch.after(batch.offsetAfter(at - 1)))).toEqual(rowsOf(halves[1]!));
      }
    }),
    { numRuns: 150 },
  );
});

test("a damaged stream gives the commands before the damage, and never another kind of error", async () => {
  const commands = [
    ["SET", "a", "1"],
    ["MULTI"],
    ["SELECT", "3"],
    ["INCR", "b"],
    ["EXEC"],
    ["PING"],
  ];
  const whole = encode([...commands, ...commands]);
  const change = fc.tuple(fc.nat(whole.length - 1), fc.constantFrom(..."*$\r\n#-09x\0"));
  await fc.assert(
    fc.property(fc.array(change, { minLength: 1, maxLength: 3 }), pieces, (changes, lengths) => {
      const bytes = Buffer.from(whole);
      for (const [at, character] of changes) bytes.write(character, at, "latin1");
      const { cutter, batches, error } = cut(bytes, lengths, { commandBytesMax: () => 500 });
      if (error !== undefined) expect(error).toBeInstanceOf(CommandStreamError);
      else expect(cutter.offset + cutter.heldBytes).toBe(START.offset + bytes.length);
      const intact = cut(whole.subarray(0, Math.min(...changes.map(([at]) => at)))).batches;
      const before = intact.flatMap(commandsOf);
      expect(batches.flatMap(commandsOf).slice(0, before.length)).toEqual(before);
    }),
    { numRuns: 1000 },
  );
});

test("a command that may be a job, or is large, is a batch by itself", () => {
  const set = ["SET", "k", "v"];
  const alone = [
    ["ZUNIONSTORE", "a", "1", "b"],
    ["SPOP", "s", "5"],
    ["SET", "k", "x".repeat(50_000)],
    ["RESTORE", "k", "0", "x".repeat(9000)],
  ];
  for (const command of alone)
    expect(cut(encode([set, command, set])).batches.map(commandsOf)).toEqual([
      [set],
      [command],
      [set],
    ]);
  const small = [set, ["SPOP", "s"], ["RESTORE", "k", "0", "x"]];
  expect(cut(encode(small)).batches.map(commandsOf)).toEqual([small]);
  const many = cut(encode(new Array(1100).fill(set))).batches;
  expect(many.map((batch) => batch.count)).toEqual([1024, 76]);
});

test("a transaction that is too large is divided with a warning, and the stream can resume within it", () => {
  const bytes = encode([["MULTI"], ...new Array(10).fill(["INCR", "n"]), ["EXEC"]]);
  const { batches, warnings } = cut(bytes, [7], { transactionBytesMax: 80 });
  expect(batches.map((batch) => batch.count)).toEqual([4, 4, 2]);
  expect(warnings).toEqual([expect.stringContaining("is applied in parts")]);
  const offset = batches[0]!.endOffset;
  const resumed = cut(bytes.subarray(offset - START.offset), [1000], { offset });
  expect(resumed.batches.map((batch) => [batch.count, batch.endOffset])).toEqual([
    [6, START.offset + bytes.length],
  ]);
});

test("an open transaction and a torn command are held back, and annotations are passed over", () => {
  const head = Buffer.concat([Buffer.from("#TS:1\r\n\n"), encode([["INCR", "n"]])]);
  for (const tail of [encode([["MULTI"], ["INCR", "n"]]), Buffer.from("*2\r\n$4\r\nIN")]) {
    const { cutter, batches } = cut(Buffer.concat([head, tail]), [3]);
    expect(batches.flatMap(commandsOf)).toEqual([["INCR", "n"]]);
    expect([cutter.offset, cutter.heldBytes]).toEqual([START.offset + head.length, tail.length]);
  }
});

test("a command beyond the limit is refused before it has arrived", () => {
  const { error } = cut(Buffer.from("*1\r\n$999999\r\n"), [99], { commandBytesMax: () => 1000 });
  expect(`${error}`).toEndWith("a command of more than 1000 bytes at offset 1000");
});

test("times to live and scripts get one warning each", () => {
  const warningsOf = (...commands: Command[]) => cut(encode(commands)).warnings;
  expect(warningsOf(["SET", "ex", "px", "PXAT", "1"], ["PEXPIREAT", "k", "1"])).toEqual([]);
  expect(warningsOf(["SET", "k", "v", "NX", "px", "1"], ["EXPIRE", "k", "1"])).toHaveLength(1);
  expect(warningsOf(["EVAL", "", "0"], ["EVALSHA", "a", "0"])[0]).toContain("sends scripts");
});

test("a running cutter follows a raised limit", () => {
  let limit = 100;
  const { cutter } = cut(encode([["SET", "k", "v"]]), [99], { commandBytesMax: () => limit });
  limit = 1000;
  cutter.fill((into) => encode([["SET", "k", "v".repeat(500)]]).copy(into));
  expect(cutter.next()?.count).toBe(1);
});
