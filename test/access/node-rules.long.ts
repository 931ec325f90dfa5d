/** The password and the `rename-command` lines of the nodes, at a replica and at gateways, while they change. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { writeFileSync } from "node:fs";
import {
  type ClusterProcess,
  DkvCluster,
  type GatewayProcess,
  until,
} from "../support/dkv-cluster.ts";

const UNKNOWN = expect.stringMatching(/^-ERR unknown command/);
let cluster: DkvCluster;
let primary: ClusterProcess;
let replica: ClusterProcess;
let gateway: GatewayProcess;

const rename = (from: string, to: string) => ["--rename-command", from, to];
const fileOf = ({ directory }: ClusterProcess) => `${directory}.conf`;
const untilServing = (...all: ClusterProcess[]) =>
  until("all serve", async () =>
    (await Promise.all(all.map((each) => each.readiness()))).every((text) => text === "ok\n"),
  );

/** The second node never becomes the primary. */
function launch(node: ClusterProcess, ...flags: string[]): void {
  const priority = node === replica ? ["--replica-priority", "0"] : [];
  node.launch(["--include", fileOf(node), ...priority, ...flags]);
}

async function restart(node: ClusterProcess, ...flags: string[]): Promise<void> {
  await node.stop();
  launch(node, ...flags);
  await untilServing(node);
}

function reload(text: string): void {
  for (const node of cluster.nodes) {
    writeFileSync(fileOf(node), text);
    node.signal("SIGHUP");
  }
}

const untilAll = (
  words: string[],
  isRight: (reply: string) => boolean,
  all = [primary, replica, gateway],
) =>
  until(words.join(" "), async () =>
    (await Promise.all(all.map((each) => each.ask(...words)))).every((reply) =>
      isRight(`${reply}`),
    ),
  );

beforeAll(async () => {
  const shape = { sets: 1, nodesPerSet: 2, writeQuorum: 2, absent: 2, hasHttp: true };
  cluster = await DkvCluster.start({
    ...shape,
    flags: ["--cluster-mode", "plain", "--appendfsync", "no"],
  });
  [primary, replica] = [cluster.prepare(), cluster.prepare()];
  for (const node of cluster.nodes) writeFileSync(fileOf(node), "");
  launch(primary, ...rename("FLUSHALL", ""), ...rename("STRLEN", "first-name"));
  launch(replica);
  gateway = await cluster.addGateway([
    ...rename("STRLEN", "stale-name"),
    ...rename("ECHO", "own-name"),
  ]);
  await untilAll(["SET", "order", "paid"], (reply) => reply === "OK");
});

afterAll(() => cluster?.stop());

test("a replica and a gateway keep the lines of the primary, also in transactions and scripts", async () => {
  for (const each of [replica, gateway]) {
    const replies = await each.pipeline([
      ...[["FLUSHALL"], ["STRLEN", "order"], ["stale-name", "order"], ["first-name", "order"]],
      ...[["MULTI"], ["FLUSHALL"], ["EXEC"], ["MULTI"], ["first-name", "order"], ["EXEC"]],
      ["EVAL", "return redis.pcall('flushall')", "0"],
      ["GET", "order"],
    ]);
    expect(replies).toEqual([
      ...[UNKNOWN, UNKNOWN, UNKNOWN, 4],
      ...["OK", UNKNOWN, expect.stringContaining("EXECABORT"), "OK", "QUEUED", [4]],
      expect.stringContaining("Unknown Redis command"),
      "paid",
    ]);
  }
  expect(
    await gateway.pipeline([
      ["ECHO", "a"],
      ["own-name", "a"],
    ]),
  ).toEqual([UNKNOWN, "a"]);
  expect(await primary.ask("ECHO", "a")).toBe("a");
});

test("a rolling restart changes the lines, and those of a stopped node hold until it is back", async () => {
  const lines = [...rename("FLUSHDB", ""), ...rename("STRLEN", "second-name")];
  await restart(replica, ...lines);
  for (const name of ["first-name", "second-name"])
    await untilAll([name, "order"], (reply) => reply === "4");
  expect(await primary.ask("FLUSHDB")).toEqual(UNKNOWN);
  await primary.stop();
  expect([await replica.ask("FLUSHALL"), await gateway.ask("FLUSHALL")]).toEqual([
    UNKNOWN,
    UNKNOWN,
  ]);
  launch(primary, ...lines);
  await untilAll(["first-name", "order"], (reply) => reply.includes("unknown command"));
  await restart(primary);
  await restart(replica);
  await untilAll(["STRLEN", "order"], (reply) => reply === "4", [primary, replica]);
  await untilAll(["FLUSHDB"], (reply) => reply === "OK");
});

test("a running gateway takes the password of the nodes in place of its own, or of none", async () => {
  const other = await cluster.addGateway(["--requirepass", "own"]);
  const withUsers = await cluster.addGateway(["--user", "ghost on nopass ~* +@all"]);
  const accepted = async (each: ClusterProcess) => {
    const words = ["own", "old", "new"];
    const replies = await each.pipeline(words.map((word) => ["AUTH", word]));
    return words.filter((_, at) => replies[at] === "OK").join();
  };
  const untilAccepted = (words: string) =>
    until(
      words,
      async () => (await accepted(gateway)) === words && (await accepted(other)) === words,
    );
  expect(await accepted(other)).toBe("own");
  reload("requirepass old\n");
  await untilAccepted("old");
  expect(await gateway.ask("GET", "order")).toStartWith("-NOAUTH");

  await withUsers.untilLogged("has users that the cluster lacks");
  expect(await withUsers.ask("AUTH", "ghost", "any")).toContain("has users that the cluster lacks");
  const headers = { authorization: `Basic ${btoa("ghost:any")}` };
  expect((await fetch(`http://127.0.0.1:${withUsers.httpPort}/kv/order`, { headers })).status).toBe(
    503,
  );
  await withUsers.stop();
  withUsers.launch();
  expect(await withUsers.exited()).toBe(1);

  reload("requirepass new\nrequirepass-also old\n");
  await untilAccepted("old,new");
  reload("requirepass new\n");
  await untilAccepted("new");
  await other.stop();
});

test("a gateway without a secret stores no login, which the peer port would not ask for", async () => {
  const flags = ["--cluster-secret", ""];
  const open = await DkvCluster.start({ sets: 1, nodesPerSet: 1, writeQuorum: 1, flags });
  try {
    const reply = await (await open.addGateway(flags)).ask("CONFIG", "SET", "requirepass", "word");
    expect([reply, await open.nodes[0]!.ask("PING")]).toEqual([
      expect.stringContaining("needs a secret"),
      "PONG",
    ]);
  } finally {
    await open.stop();
  }
});

test("CONFIG SET requirepass at a gateway holds at the nodes when it is answered", async () => {
  const replies = await gateway.pipeline([
    ["AUTH", "new"],
    ["CONFIG", "SET", "protected-mode", "no"],
    ["CONFIG", "SET", "requirepass", "newest"],
  ]);
  expect(replies).toEqual(["OK", expect.stringContaining("one by one"), "OK"]);
  for (const each of [primary, replica, gateway])
    expect(
      await each.pipeline([
        ["AUTH", "new"],
        ["AUTH", "newest"],
      ]),
    ).toEqual([expect.stringContaining("WRONGPASS"), "OK"]);
});

test("CONFIG GET shows no requirepass that has been replaced elsewhere", async () => {
  const shown = async (each: ClusterProcess, password: string) =>
    (
      await each.pipeline([
        ["AUTH", password],
        ["CONFIG", "GET", "requirepas?"],
      ])
    )[1];
  const hidden = ["requirepass", "(redacted)"];
  expect([await shown(gateway, "newest"), await shown(replica, "newest")]).toEqual([
    ["requirepass", "newest"],
    hidden,
  ]);
  await replica.pipeline([
    ["AUTH", "newest"],
    ["CONFIG", "SET", "requirepass", "new"],
  ]);
  expect([await shown(gateway, "new"), await shown(primary, "new")]).toEqual([
    hidden,
    ["requirepass", "new"],
  ]);
});
