/** A feed gives JSON commands the meaning that its source has given them. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { imageOf, StartingNode } from "../../migration/load/starting-node.ts";
import { askValue, RawConnection } from "../../support/raw-connection.ts";

let node: StartingNode;
let feed: RawConnection;
let client: RawConnection;

const ask = (connection: RawConnection, line: string) =>
  askValue(connection, ...Buffer.from(line).toString("latin1").split(" "));

beforeAll(async () => {
  node = await new StartingNode(imageOf({})).start();
  [feed, client] = await Promise.all([
    RawConnection.open(node.port),
    RawConnection.open(node.port),
  ]);
  await ask(feed, "FEED OPEN source");
});
afterAll(() => node.stop());

async function resultOf(connection: RawConnection, before: string, command: string) {
  await ask(connection, `JSON.SET k $ ${before}`);
  const reply = `${await ask(connection, `JSON.${command}`)}`;
  return reply.startsWith("-ERR") ? reply : await ask(connection, "JSON.GET k");
}

const LONG = `"${"an-invoice,".repeat(20_000)}"`;
const matching = (pattern: string) => `DEL k $[?(@=~${JSON.stringify(pattern)})]`;
const STOPS = "-ERR dkv cannot match this pattern as Redis does: import a new copy of the source";

test.each<[string, string, string, string | null]>([
  ["8.0.0", '{"a":1}', "DEL k $.a", null],
  ["10.0.1", `[${LONG},1]`, "FORGET k $[*]", null],
  ["8.8.0", "{}", "SET k $.v [0.123456789,1] NX FPHA fp32", '{"v":[0.12345679,1.0]}'],
  [
    "8.8.0",
    "{}",
    'SET k $ [[3.14159],"\\"[1]",[0.3,null,0.3],7] FPHA FP16',
    '[[3.14],"\\"[1]",[0.300048828125,null,0.3],7]',
  ],
  ["8.8.0", "{}", `SET k $ [${LONG},[257]] FPHA BF16`, `[${LONG},[256.0]]`],
  ["7.4.0", "1", "SET k $ 2 FORMAT JSON NX", "1"],
  ["7.4.0", "{}", 'MERGE k $ {"a":1} FORMAT STRING', '{"a":1}'],
  ["7.4.0", "{}", 'SET k $ {"v":1e3}}', '{"v":1000.0}'],
  ["7.4.0", "{}", `SET k $ ${LONG}x`, LONG],
  ["7.4.0", "[]", `ARRAPPEND k $ 1,2 ${LONG}x`, `[1,${LONG}]`],
  ["7.4.0", '{"c":{"i":[4]}}', "MSET k $.c {} k $.c.i[0] 5", '{"c":{}}'],
  ["7.4.0", "{}", "MSET k $.a {} k $.a.b 1 k $.a 2", '{"a":{}}'],
  ["7.4.0", "[1,2]", "MSET k $ [3,4,1] k $[-1] 8 k $[?(@==1)] 9", "[9,8,1]"],
  ["7.4.0", "[10000000000000000000]", "NUMINCRBY k $[0] 1", "[1e19]"],
  ["8.2.0", "[9223372036854775807]", "NUMINCRBY k $[0] 1", "[-9223372036854775808]"],
  ["7.4.0", "[3]", "NUMPOWBY k $[0] 70", `[${BigInt.asIntN(64, 3n ** 70n)}]`],
  ["7.4.0", "[1]", "CLEAR k $ more", "[]"],
  ["7.4.0", '"a"', 'STRAPPEND k $ "b" "c"', '"ab"'],
  ["7.4.0", "[1,2]", "ARRPOP k $ first", "[1]"],
  ["7.4.0", "[1,2]", "ARRPOP k FORMAT EXPAND $ 0", "[2]"],
  ["7.4.0", `[${LONG}]`, matching("(?i).*invoice.*"), "[]"],
  ["8.8.0", '["Renée","a-b"]', matching("^\\w+$"), '["a-b"]'],
  ["8.8.0", '["é-٣\u00a0!","a"]', matching("^[\\w-]+\\d\\s\\W$"), '["a"]'],
  ["8.8.0", '["éa"]', matching("\\ba"), STOPS],
  ["8.8.0", '["a"]', matching("[a-z&&b]"), STOPS],
])(
  "a feed of Redis %s has another result than a client (%#)",
  async (release, before, command, after) => {
    await ask(feed, `FEED RELEASE source ${release}`);
    expect(await resultOf(feed, before, command)).toBe(after);
    expect(await resultOf(client, before, command)).not.toBe(after);
  },
);

test.each([
  ["7.4.0", '{"a":1}', "DEL k $.a"],
  ["", '{"a":1}', "DEL k $.a"],
  ["8.0.0", "{}", "DEL k $.a"],
  ["8.0.0", '{"a":[1]}', "DEL k $.a[0]"],
  ["8.0.0", '["a-b","ab"]', matching("a\\b")],
  ["8.8.0", "[9223372036854775807]", "NUMINCRBY k $[0] 1"],
])("a feed of Redis %s has a client's result for %s and %s", async (release, before, command) => {
  await ask(feed, `FEED RELEASE source ${release}`);
  expect(await resultOf(feed, before, command)).toBe(await resultOf(client, before, command));
});

test("JSON.GET takes FORMAT STRING in RESP3, and refuses the other formats", async () => {
  await ask(client, 'JSON.SET k $ {"format":1}');
  expect(await ask(client, "JSON.GET k format")).toBe("1");
  expect(await ask(client, "JSON.GET k FORMAT STRING $.format")).toEndWith(
    "not supported on RESP2",
  );
  await ask(client, "HELLO 3");
  expect(await ask(client, "JSON.GET k FORMAT STRING $.format")).toBe("[1]");
  expect(await ask(client, "JSON.GET k FORMAT EXPAND $.format")).toContain("only FORMAT STRING");
});
