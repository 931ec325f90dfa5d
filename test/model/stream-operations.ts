/** Random stream commands on a few keys, groups and consumers. DKV_MODEL_SEED is the seed. */
import { SimRandom } from "../sim/random.ts";

export const SEED = Number(process.env["DKV_MODEL_SEED"] ?? 1);
const MAX = "18446744073709551615";
/** Longer than any campaign, so that no reply depends on the moment. */
const LONG_IDLE = "100000000";
const ODD_WORDS = [
  ..."- -1 0 0-0 1- -0 +5 007 1-2-3 1--2 5-* (0 (- ( $ > = x COUNT LIMIT MINID NOACK GROUP STREAMS FULL JUSTID".split(
    " ",
  ),
  ...["", " 1", `${MAX}-${MAX}`, `(${MAX}-${MAX}`, "18446744073709551616", "9007199254740993-1"],
];

let random = new SimRandom(SEED);
let newestMs = 1;

/** Quick files share this module. With this call, a file gets the commands that it would get alone. */
export function restartOperations(): void {
  random = new SimRandom(SEED);
  newestMs = 1;
}

export const oneOf = (...words: string[]) => random.pick(words);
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

export type Operation = () => string[];

/** The commands of Redis 7.0. */
export const OPERATIONS: readonly Operation[] = [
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

const rule = () => oneOf("KEEPREF", "DELREF", "ACKED", "ACKED");
const ids = (max: number) => {
  const list = several(max, id);
  return ["IDS", `${list.length}`, ...list];
};

/** The commands and options that Redis 8.2 to 8.8 have added. */
export const LATER_OPERATIONS: readonly Operation[] = [
  rarely(5, () => ["XCFGSET", key(), oneOf("IDMP-MAXSIZE", "IDMP-DURATION"), count(9)]),
  () => ["XDELEX", key(), ...random.shuffle([maybe(rule()), ids(40)]).flat()],
  () => ["XACKDEL", key(), group(), ...random.shuffle([maybe(rule()), ids(100)]).flat()],
  () => [
    ...["XNACK", key(), group(), oneOf("SILENT", "fail", "FATAL")],
    ...random.shuffle([ids(60), maybe("FORCE"), maybe("RETRYCOUNT", count(9))]).flat(),
  ],
  rarely(2, () => ["XADD", key(), rule(), ...trim(), newId(), ...fields()]),
  rarely(2, () => ["XTRIM", key(), ...trim(), rule()]),
  // With COUNT the result would depend on which deliveries share a millisecond.
  () => [
    ...["XREADGROUP", "GROUP", group(), consumer(), "CLAIM", oneOf("0", LONG_IDLE, LONG_IDLE)],
    ...maybe("NOACK"),
    ...["STREAMS", key(), oneOf(">", ">", ">", id())],
  ],
  // Groups that never read would keep ACKED from removing anything.
  () => ["XGROUP", "SETID", key(), group(), "$"],
  () => ["XGROUP", "DESTROY", key(), `g${random.below(30)}`],
];

const roughly = () => [oneOf("MAXLEN", "MINID"), "~", count(999), ...maybe("LIMIT", count(500))];

/** Commands whose result depends on the server, which therefore passes them on in another form. The key "c" has the clock's IDs. */
export const REWRITTEN_OPERATIONS: readonly Operation[] = [
  rarely(3, () => ["XTRIM", key(), ...roughly()]),
  () => ["XADD", "c", ...maybe(...roughly()), "*", ...fields()],
  () => ["XGROUP", "CREATE", "c", "g", "0"],
  () => ["XREADGROUP", "GROUP", "g", consumer(), "COUNT", "2", "STREAMS", "c", ">"],
];

/** As REWRITTEN_OPERATIONS, for Redis 8.8. */
export const LATER_REWRITTEN_OPERATIONS: readonly Operation[] = [
  rarely(3, () => ["XTRIM", key(), "MAXLEN", "~", count(999), rule()]),
  () => ["XADD", "c", ...maybe(rule()), "IDMP", oneOf("p", "q"), count(30), "*", ...fields()],
  () => ["XADD", "c", "IDMPAUTO", "p", "*", "f", count(30)],
  rarely(5, () => ["XCFGSET", "c", "IDMP-MAXSIZE", `${random.between(5, 50)}`]),
  () => [
    ...["XREADGROUP", "GROUP", group(), consumer(), "COUNT", count(50)],
    ...["CLAIM", oneOf("0", LONG_IDLE), "STREAMS", oneOf(key(), "c"), ">"],
  ],
];

/** Replaces, adds or removes one argument. The key is "b", which is deleted often: it may get the last possible ID. */
function mangled(words: string[]): string[] {
  const at = random.between(2, words.length);
  const odd = random.chance(0.7) ? [random.pick(ODD_WORDS)] : [];
  const result = words.toSpliced(at, random.below(2), ...odd);
  // A few milliseconds of idle time depend on the moment.
  const idleAt = /CLAIM/.test(words[0]!)
    ? 4
    : result.findIndex((word) => /^(IDLE|CLAIM)$/.test(word)) + 1;
  if (/^[1-9]\d{0,7}$/.test(result[idleAt] ?? "")) return words;
  return /^X(ADD|SETID|TRIM)$/.test(words[0]!) ? result.with(1, "b") : result;
}

export function nextCommands(operations: readonly Operation[]): string[][] {
  const one = () => random.pick(operations)();
  const kind = random.below(20);
  // The reply of CLAIM is compared in a way of its own.
  if (kind === 0)
    return [["MULTI"], one(), one(), one(), ["EXEC"]].filter((words) => !words.includes("CLAIM"));
  if (kind === 1) return several(150, () => ["XADD", key(), newId(), ...fields()]);
  return [kind < 7 ? mangled(one()) : one()];
}
