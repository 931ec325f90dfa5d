/** Every command with keys, on a key that is lost (store/log/patch-replay.ts). The benchmark's rows give the arguments. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { chooseData, SMOKE_SIZES } from "../../bench/commands/catalog.ts";
import { commandsIn, memberAt } from "../../bench/commands/row.ts";
import { RecordType } from "../../src/base/record/record.ts";
import { COMMANDS, commandNamed } from "../../src/execution/table/command-table.ts";
import { LOST_ROOT } from "../../src/store/types/collections/root.ts";
import { RoutingFixture } from "../routing/routing-fixture.ts";
import { inFrame } from "../store/door-support.ts";
import { askText, type RawConnection } from "../support/raw-connection.ts";
import { StaticCluster } from "../support/static-cluster.ts";

const KEY = Buffer.from("lost");
const REFUSED = /a change of this key was lost/;

/** The replies that are true of a lost key: it is there until it is deleted or replaced, and its type is "damaged". */
const ANSWERS: Readonly<Record<string, readonly string[]>> = {
  ":1": [
    ...["exists", "touch", "del", "unlink", "delex", "object|refcount", "msetex"],
    ...["expire", "pexpire", "expireat", "pexpireat", "copy", "renamenx", "move"],
  ],
  ":0": ["setnx", "msetnx", "object|idletime"],
  "+OK": ["set", "setex", "psetex", "mset", "rename", "watch"],
  "+damaged": ["type"],
  "$7\r\ndamaged": ["object|encoding"],
  "-BUSYKEY Target key name already exists.": ["restore", "restore-asking"],
  "-ERR TSDB: key already exists": ["ts.create"],
};
/** Scripts call the other commands. dkv refuses the two for streams, and OBJECT FREQ needs an LFU policy. */
const NOT_ASKED = /^(eval|fcall|spublish|ssubscribe|sunsubscribe|object\|freq)/;

/** Forms that depend on more of the old key than the rows do, and commands without a row. All have to fail. */
const MORE = [
  "SET <key> v KEEPTTL",
  "MSETEX 2 other v <key> v KEEPTTL",
  "EXPIRE <key> 100 NX",
  "EXPIRE <key> 100 GT",
  "DELEX <key> IFEQ v",
  "SORT list BY nosort GET *",
  "SORT_RO list BY nosort GET *->field",
  "JSON.MGET other <key> $..name",
  "MIGRATE 127.0.0.1 <port> <key> 0 1000",
];

let fixture: RoutingFixture;
let client: RawConnection;

beforeAll(async () => {
  fixture = new RoutingFixture(await StaticCluster.start({ sets: [1], mode: "plain" }));
  client = await fixture.connect();
  await askText(client, "RPUSH", "list", `${KEY}`);
});
afterAll(() => fixture.cluster.stop());

const specOf = (words: string[]) =>
  commandNamed(`${words[0]}|${words[1]}`) ?? commandNamed(words[0]!)!;

/** Runs the command with the lost key in place of <key>, or else of its first key. */
async function askLost(command: string[]): Promise<string> {
  const { store, port } = fixture.cluster.nodesOf(0)[0]!;
  const values: Record<string, unknown> = {
    key: KEY,
    member: memberAt(1),
    n: 4e9,
    at: 1,
    reply: 1,
    port,
  };
  const words = command.map((word) =>
    word.replace(/<(\w+)>/g, (_, name) => `${values[name] ?? name}`),
  );
  if (!words.includes(`${KEY}`)) words[specOf(command).firstKey] = `${KEY}`;
  if (command[1] === "list") words[1] = "list";
  await askText(client, "DEL", "new", "new:2", "result");
  await inFrame(store, (records) => {
    store.select(KEY, 0, KEY.length);
    records.append(RecordType.PAGED, 0, LOST_ROOT, 0, LOST_ROOT.length, 0);
  });
  return askText(client, ...words);
}

test("Every command fails for a lost key, or gives a reply that is true of it", async () => {
  const rows = chooseData(SMOKE_SIZES).flatMap(({ rows }) => rows);
  const commands = [...new Set(rows.map(({ template }) => template))].flatMap(commandsIn);
  const asked = new Set(["migrate"]);
  const madeUp = [];
  for (const command of commands) {
    const { name, hasKeys } = specOf(command);
    if (!hasKeys || NOT_ASKED.test(name)) continue;
    const reply = await askLost(command);
    asked.add(name);
    if (!REFUSED.test(reply) && !ANSWERS[reply]?.includes(name)) madeUp.push([name, reply]);
  }
  expect(madeUp).toEqual([]);
  const left = COMMANDS.filter(({ name, hasKeys }) => hasKeys && !asked.has(name));
  expect(left.map(({ name }) => name).filter((name) => !NOT_ASKED.test(name))).toEqual([]);
});

test.each(MORE)("%s fails for a lost key", async (template) => {
  expect(await askLost(commandsIn(template)[0]!)).toMatch(REFUSED);
});

test.each(["COPY", "RENAME"])("The target of %s is lost, too", async (name) => {
  await askLost([name, "<key>", "new"]);
  expect(await askText(client, "TTL", "new")).toMatch(REFUSED);
});
