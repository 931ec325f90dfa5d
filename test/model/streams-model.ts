/**
 * Random stream commands in dkv and in redis-server 7.0, through flushes and kills: every reply must be the same bytes, apart from
 * times and the sizes of Redis's radix tree. Each server also restores the other's DUMP.
 *
 * DKV_MODEL_RUNS: pipelines of 100 operations (default 40). DKV_MODEL_SEED: the seed; a failure prints its own.
 */
import { expect } from "bun:test";
import { SimRandom } from "../sim/random.ts";
import { encodeRequest, RawConnection } from "../support/raw-connection.ts";
import { modelRuns, type Subject, withRedis } from "./subject.ts";

const SEED = Number(process.env["DKV_MODEL_SEED"] ?? 1);
const RUNS_PER_KILL = 25;
const MAX = "18446744073709551615";
/** Longer than any campaign, so that no reply depends on the moment. */
const LONG_IDLE = "100000000";
const ODD_WORDS = [
  ..."- -1 0 0-0 1- -0 +5 007 1-2-3 1--2 5-* (0 (- ( $ > = x COUNT LIMIT MINID NOACK GROUP STREAMS FULL JUSTID".split(
    " ",
  ),
  ...["", " 1", `${MAX}-${MAX}`, `(${MAX}-${MAX}`, "18446744073709551616", "9007199254740993-1"],
];

const random = new SimRandom(SEED);
let newestMs = 1;
const oneOf = (...words: string[]) => random.pick(words);
const maybe = (...words: string[]) => (random.chance(0.4) ? words : []);
const several = <T>(max: number, make: () => T) =>
  Array.from({ length: random.magnitude(1, max) }, make);
const count = (max: number) => `${random.magnitude(1, max) - 1}`;
const key = () => oneOf("a", "a", "a", "b");
const group = () => oneOf("g", "g", "g", "streams", `g${random.below(30)}`);
const consumer = () =>
  oneOf("c", "d", "", `${random.below(40)}`.padEnd(random.pick([0, 0, 2048]), "n"));
const id = () =>
  `${Math.max(0, newestMs + 2 - random.magnitude(1, 3000))}${oneOf("", "-0", "-0", "-1")}`;
const bound = (open: string) => oneOf(open, id(), `(${id()}`);
const value = () =>
  `${random.below(5000)}`.padEnd(random.chance(0.02) ? random.magnitude(50, 30_000) : 0, "v");
const fields = () => several(3, () => [oneOf("f", "f", "7"), value()]).flat();
const trim = () =>
  random.chance(0.7) ? ["MAXLEN", ...maybe("="), `${random.below(3000)}`] : ["MINID", id()];
const newId = () => {
  if (random.chance(0.7)) newestMs++;
  return `${newestMs}${oneOf("-*", "-*", "-*", "", "-1")}`;
};
const rarely = (once: number, words: () => string[]) => () =>
  random.below(once) === 0 ? words() : ["XLEN", key()];
const sources = (from: () => string) =>
  random.chance(0.8) ? ["STREAMS", key(), from()] : ["STREAMS", "b", "a", from(), from()];
const readGroup = (from: () => string) => () => [
  ...["XREADGROUP", "GROUP", group(), consumer(), "COUNT", count(200)],
  ...(random.chance(0.1) ? ["NOACK"] : []),
  ...sources(from),
];

const OPERATIONS: readonly (() => string[])[] = [
  () => ["XADD", key(), ...maybe("NOMKSTREAM"), newId(), ...fields()],
  () => ["XRANGE", key(), bound("-"), bound("+"), "COUNT", count(100)],
  () => ["XREVRANGE", key(), bound("+"), bound("-"), "COUNT", count(100)],
  () => ["XDEL", key(), ...several(60, id)],
  () => ["XREAD", "COUNT", count(100), ...sources(() => oneOf(id(), id(), "$"))],
  readGroup(() => ">"),
  readGroup(() => oneOf(">", "0", id())),
  () => ["XACK", key(), group(), ...several(200, id)],
  () => ["XPENDING", key(), group()],
  () => [
    "XPENDING",
    key(),
    group(),
    ...maybe("IDLE", LONG_IDLE),
    bound("-"),
    bound("+"),
    count(100),
    ...maybe(consumer()),
  ],
  () => [
    ...["XCLAIM", key(), group(), consumer(), oneOf("0", "0", LONG_IDLE), ...several(30, id)],
    ...[
      maybe("FORCE"),
      maybe("JUSTID"),
      maybe("RETRYCOUNT", count(9)),
      maybe("LASTID", id()),
    ].flat(),
    ...maybe(oneOf("IDLE", "TIME"), `${LONG_IDLE}0`),
  ],
  () => [
    "XAUTOCLAIM",
    key(),
    group(),
    consumer(),
    oneOf("0", LONG_IDLE),
    bound("-"),
    ...maybe("COUNT", count(50)),
    ...maybe("JUSTID"),
  ],
  () => [
    "XGROUP",
    "CREATE",
    key(),
    group(),
    oneOf("0", "$", id()),
    ...maybe("MKSTREAM"),
    ...maybe("ENTRIESREAD", count(99)),
  ],
  () => ["XGROUP", "CREATECONSUMER", key(), group(), consumer()],
  () => ["XINFO", "GROUPS", key()],
  () => ["XINFO", "CONSUMERS", key(), group()],
  () => ["XINFO", "STREAM", key(), ...maybe("FULL", ...maybe("COUNT", "3"))],
  rarely(3, () => [
    "XGROUP",
    "SETID",
    key(),
    group(),
    oneOf("0", "$", id()),
    ...maybe("ENTRIESREAD", count(99)),
  ]),
  rarely(3, () => ["XGROUP", "DELCONSUMER", key(), group(), consumer()]),
  rarely(8, () => ["XADD", key(), ...trim(), newId(), ...fields()]),
  rarely(8, () => ["XTRIM", key(), ...trim()]),
  rarely(4, () => [
    "XSETID",
    key(),
    id(),
    ...maybe("ENTRIESADDED", count(9999)),
    ...maybe("MAXDELETEDID", id()),
  ]),
  rarely(15, () => ["XGROUP", "DESTROY", key(), group()]),
  rarely(5, () =>
    random.pick([
      ["DEL", "b"],
      ["SET", "b", "text"],
      ["XTRIM", "b", "MAXLEN", "0"],
      ["COPY", "a", "b", "REPLACE"],
    ]),
  ),
];

/** Replaces, adds or removes one argument. The key is "b", which is deleted often: it may get the last possible ID. */
function mangled(words: string[]): string[] {
  const at = random.between(2, words.length);
  const odd = random.chance(0.7) ? [random.pick(ODD_WORDS)] : [];
  const result = words.toSpliced(at, random.below(2), ...odd);
  // A few milliseconds of idle time depend on the moment.
  const idleAt = /CLAIM/.test(words[0]!) ? 4 : result.indexOf("IDLE") + 1;
  if (/^[1-9]\d{0,7}$/.test(result[idleAt] ?? "")) return words;
  return /^X(ADD|SETID|TRIM)$/.test(words[0]!) ? result.with(1, "b") : result;
}

function nextCommands(): string[][] {
  const one = () => random.pick(OPERATIONS)();
  const kind = random.below(20);
  if (kind === 0) return [["MULTI"], one(), one(), one(), ["EXEC"]];
  if (kind === 1) return several(150, () => ["XADD", key(), newId(), ...fields()]);
  return [kind < 7 ? mangled(one()) : one()];
}

const withoutTimes = (reply: string) =>
  reply
    .replace(/(idle|seen-time|radix-tree-\w+)\r\n:\d+/g, "$1")
    .replace(/(\*[34]\r\n\$\d+\r\n\d+-\d+\r\n(?:\$\d+\r\n.*\r\n)?):\d+(?=\r\n:)/g, "$1");

async function exchange(connection: RawConnection, commands: string[][]): Promise<string[]> {
  connection.send(Buffer.concat(commands.map(encodeRequest)));
  const replies: string[] = [];
  while (replies.length < commands.length)
    replies.push(Buffer.from((await connection.reply())!).toString("latin1"));
  return replies;
}

async function compare(pair: RawConnection[], commands: string[][]): Promise<void> {
  const [actual, expected] = await Promise.all(pair.map((each) => exchange(each, commands)));
  for (const [index, words] of commands.entries()) {
    if (actual![index] === expected![index]) continue;
    const name = `seed ${SEED}: ${words.map((word) => word.slice(0, 50)).join(" ")}`;
    expect(withoutTimes(actual![index]!), name).toBe(withoutTimes(expected![index]!));
  }
}

async function swapDumps(pair: RawConnection[]): Promise<void> {
  const dumps = await Promise.all(pair.map((each) => exchange(each, [["DUMP", "a"]])));
  for (const [index, [bulk]] of dumps.entries()) {
    const payload = bulk!.slice(bulk!.indexOf("\n") + 1, -2);
    expect(await exchange(pair[1 - index]!, [["RESTORE", "b", "0", payload, "REPLACE"]])).toEqual([
      "+OK\r\n",
    ]);
  }
  await compare(
    pair,
    ["a", "b"].map((name) => ["XINFO", "STREAM", name, "FULL", "COUNT", "0"]),
  );
  // Pending entries would pile up for ever.
  await compare(pair, [["DEL", oneOf("a", "b", "c")]]);
}

/** A unit has room for the RESTORE of a long stream. */
export const STREAM_FLAGS = ["--maxmemory", "512mb", "--engine-segment-bytes", "32mb"];

/** REQUIRES: the subject is empty, and has STREAM_FLAGS. */
export function compareStreams(subject: Subject, runs = modelRuns(15)): Promise<void> {
  return withRedis(["--sanitize-dump-payload", "yes"], async (redisPort) => {
    const pair = await Promise.all(
      [subject.port, redisPort].map((port) => RawConnection.open(port)),
    );
    for (let run = 1; run <= runs; run++) {
      const hello = ["HELLO", oneOf("2", "3")];
      if (run % RUNS_PER_KILL === 0) {
        await subject.crash();
        pair[0] = await RawConnection.open(subject.port);
      }
      await Promise.all(pair.map((each) => exchange(each, [hello])));
      await compare(pair, Array.from({ length: 100 }, nextCommands).flat());
      if (run % RUNS_PER_KILL === 0) await swapDumps(pair);
    }
  });
}
