/** Pairs of keys that differ in one way each, and pairs that look different but are equal. */

import type { ByteWords } from "../../../src/tools/remote/node-link.ts";
import type { RemoteKeyspace } from "../../../src/tools/remote/remote-keyspace.ts";

export interface Planted {
  readonly key: string;
  /** What `verify` has to report; undefined: nothing. */
  readonly kind: string | undefined;
  /** Commands with `;` between them. K stands for the key, and MANY and its like for the words of FILLERS. */
  readonly both: string;
  readonly source: string;
  readonly target: string;
}

const numbers = (count: number) => Array.from({ length: count }, (_, at) => `${at}`);
/** More than one page. */
const FILLERS: Record<string, readonly string[]> = {
  MANY: numbers(2500),
  PAIRS: numbers(2500).flatMap((number) => [number, `m${number}`]),
  LONG: ["x".repeat(600_000)],
  BINARY: ["\x00\xff\r\n"],
  OTHER: ["\x00\xfe\r\n"],
};
const LATE = "4102444800000";
const STREAM = "XADD K 1-1 f v; XADD K 2-1 f v; XADD K 3-1 f v; XGROUP CREATE K g 0";
const READ = `${STREAM}; XREADGROUP GROUP g c COUNT 2 STREAMS K >`;
const ENTRIES = numbers(1100).map((number) => `XADD K 1-${number} f v`);

/** Columns: key, kind, commands for both sides, for the source, for the target. */
function parse(table: string): Planted[] {
  return table
    .trim()
    .split("\n")
    .map((line) => {
      const [key, kind, both, source, target] = line.split("|").map((cell) => cell.trim());
      return { key: key!, kind: kind || undefined, both: both!, source: source!, target: target! };
    });
}

export const PLANTED = parse(`
  missing \xff\x00 | missing        | | SET K v |
  extra \xfe       | extra          | | | SET K v
  type             | type           | | SADD K v | RPUSH K v
  no expiry        | expiry         | SET K v | PEXPIREAT K ${LATE} |
  other expiry     | expiry         | SADD K v | PEXPIREAT K ${LATE} | PEXPIREAT K 4102444900000
  bytes            | contents       | | SET K BINARY | SET K OTHER
  empty            | missing        | | SETRANGE K 0 x; GETSET K EMPTY |
  long             | contents       | SET K LONG | | SETRANGE K 599999 y
  longer           | contents       | SET K LONG | | APPEND K x
  log              | contents       | PFADD K a b | | PFADD K c
  list order       | contents       | | RPUSH K a b | RPUSH K b a
  list end         | contents       | RPUSH K MANY | | LSET K -1 x
  list length      | contents       | RPUSH K MANY | | RPUSH K x
  member           | contents       | SADD K MANY | SADD K a | SADD K b
  extra member     | contents       | SADD K MANY | | SADD K b
  value            | contents       | HSET K PAIRS | | HSET K 2499 x
  extra field      | contents       | HSET K a 1 | | HSET K b 2
  lost field       | contents       | HSET K PAIRS | | HDEL K 7
  score            | contents       | ZADD K PAIRS | ZADD K 2499.1 m2499 | ZADD K 2499.1000000000004 m2499
  infinity         | contents       | | ZADD K inf a | ZADD K -inf a
  rank             | contents       | | ZADD K 1 a | ZADD K 1 b
  entry            | contents       | ${ENTRIES.join(";")} | XADD K 2-0 f a | XADD K 2-0 f b
  last id          | stream counter | ${STREAM} | | XSETID K 9-9
  group            | group          | ${STREAM} | | XGROUP CREATE K h 0
  position         | group          | ${STREAM} | | XGROUP SETID K g 2-1
  acknowledged     | pending entry  | ${READ} | | XACK K g 2-1
  owner            | pending entry  | ${READ} | | XCLAIM K g d 0 2-1 JUSTID
  same \xff\r      |                | SET K LONG; PEXPIREAT K ${LATE} | |
  same log         |                | PFADD K a b | PFCOUNT K |
  same scores      |                | ZADD K 1.1 a inf b -0 c 1e-7 d; ZADD K PAIRS | |
  same set         |                | | SADD K a MANY b | SADD K b MANY a
  same hash        |                | | HSET K a 1 b 2 | HSET K b 2 a 1
  same stream      |                | ${READ}; XDEL K 1-1 | |
  same last id     |                | XADD K 18446744073709551615-18446744073709551615 f v | |`);

/** Redis 6 has neither these counters nor exact times. */
export const PLANTED_SINCE_7 = parse(`
  millisecond | expiry         | SET K v | PEXPIREAT K ${LATE} | PEXPIREAT K 4102444800001
  added       | stream counter | ${STREAM} | | XSETID K 3-1 ENTRIESADDED 9
  deleted     | stream counter | ${STREAM} | | XSETID K 3-1 ENTRIESADDED 3 MAXDELETEDID 0-1`);

/** Reported only with --strict. */
export const PLANTED_TOLERABLE = parse(`
  consumer     | consumer      | ${READ} | XGROUP CREATECONSUMER K g d |
  deliveries   | pending entry | ${READ} | | XCLAIM K g c 0 1-1 RETRYCOUNT 7
  delivered    | pending entry | ${READ} | | XCLAIM K g c 0 2-1 TIME 1000 JUSTID
  entries read | group         | ${STREAM} | XGROUP SETID K g 2-1 ENTRIESREAD 1 | XGROUP SETID K g 2-1 ENTRIESREAD 2`);

/** Only the target has to know expiries of fields. */
export const PLANTED_FIELD_EXPIRY = parse(`
  field expiry | field expiry | HSET K PAIRS | | HPEXPIREAT K ${LATE} FIELDS 1 2000`);

export const PLANTED_FIELD_EXPIRIES = parse(`
  other field expiry | field expiry | HSET K a 1 | HPEXPIREAT K ${LATE} FIELDS 1 a | HPEXPIREAT K 4102444800001 FIELDS 1 a
  same field expiry  |              | HSET K a 1 b 2; HPEXPIREAT K ${LATE} FIELDS 1 a | |`);

const NAMED = `XADD K ${LATE}-1 f v; XADD K ${LATE}-2 f v; XIDMPRECORD K p a ${LATE}-1`;

/** Both sides have to know idempotent producers. */
export const PLANTED_PRODUCERS = parse(`
  no producer    | producer | XADD K ${LATE}-1 f v | XIDMPRECORD K p a ${LATE}-1 |
  other name     | producer | ${NAMED} | XIDMPRECORD K p b ${LATE}-2 | XIDMPRECORD K p c ${LATE}-2
  extra producer | producer | ${NAMED} | | XIDMPRECORD K q a ${LATE}-2
  duration       | producer | XADD K 1-1 f v | XCFGSET K IDMP-DURATION 7; XIDMPRECORD K p a 1-1 | XIDMPRECORD K p a 1-1
  same producers |          | XADD K 1-1 f v; ${NAMED} | XIDMPRECORD K p expired 1-1 |
  same automatic |          | ${NAMED} | XIDMPRECORD K p 0123456789abcdef ${LATE}-2 | XIDMPRECORD K p fedcba9876543210 ${LATE}-2`);

export async function plant(
  server: RemoteKeyspace,
  side: "source" | "target",
  rows: readonly Planted[],
  database = 0,
): Promise<void> {
  for (const row of rows) {
    const filled: typeof FILLERS = { ...FILLERS, K: [row.key], EMPTY: [""] };
    const commands: ByteWords[] = `${row.both};${row[side]}`
      .split(";")
      .filter((command) => command.trim() !== "")
      .map((command) => command.trim().split(" "))
      .map((words) => words.flatMap((word) => filled[word] ?? word));
    const replies = await server.ask({ database, key: row.key }, commands);
    const refusal = replies.find((reply) => reply instanceof Error);
    if (refusal !== undefined) throw new Error(`${row.key}: ${refusal.message}`);
  }
}

/** Returns the kinds by key that `rows` have to give. */
export function kindsOf(rows: readonly Planted[]): Record<string, string> {
  return Object.fromEntries(rows.flatMap(({ key, kind }) => (kind ? [[key, kind]] : [])));
}

/** Returns the kinds by key of a list in the JSON of `verify`. */
export function kindsFound(list: readonly Record<string, string>[]): Record<string, string> {
  const keyOf = ({ key, keyBase64 }: Record<string, string>) =>
    keyBase64 === undefined ? key : Buffer.from(keyBase64, "base64").toString("latin1");
  return Object.fromEntries(list.map((found) => [keyOf(found), found["kind"]]));
}
