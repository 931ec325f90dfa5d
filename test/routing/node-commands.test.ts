/** Commands for a node or a connection, in a transaction that another node runs. */
import { afterAll, beforeAll, beforeEach, expect, test } from "bun:test";
import {
  COMMANDS,
  type CommandSpec,
  FLAG_NO_MULTI,
} from "../../src/execution/table/command-table.ts";
import { elementsOf } from "../../src/resp/reply-splitter.ts";
import { encodeWords } from "../../src/resp/request-encoder.ts";
import type { ForwardOutcome } from "../../src/routing/forward-unit.ts";
import { slotOfKey } from "../support/static-cluster.ts";
import { ask, bulk, RoutingFixture } from "./routing-fixture.ts";

/** These are never queued. */
const UNQUEUED = ["multi", "exec", "discard", "quit", "reset"];
const KEYLESS = COMMANDS.filter(
  (spec) =>
    spec.isRunnable && !spec.hasKeys && !spec.has(FLAG_NO_MULTI) && !UNQUEUED.includes(spec.name),
);

let fixture: RoutingFixture;

beforeAll(async () => {
  fixture = await RoutingFixture.of("memory", [1, 1]);
});
beforeEach(() => fixture.renew());
afterAll(() => fixture.cluster.stop());

/** These check their arguments before their place. */
const ARGUMENTS: Readonly<Record<string, string>> = {
  "ts.mget": "FILTER a=b",
  "ts.mrange": "- + FILTER a=b",
  "ts.mrevrange": "- + FILTER a=b",
  "ts.queryindex": "a=b",
};

function requestOf({ name, arity }: CommandSpec): string {
  if (name in ARGUMENTS) return `${name} ${ARGUMENTS[name]}`;
  const words = name.split("|");
  while (words.length < Math.abs(arity)) words.push("0");
  return words.join(" ");
}

test("each command without keys is refused in its place, or is known to be right at another node", async () => {
  const { there } = fixture;
  const forwarded: string[] = [];
  for (const [index, spec] of KEYLESS.entries()) {
    const client = await fixture.named();
    const replies = await ask(
      client,
      "MULTI",
      `INCR ${there}`,
      requestOf(spec),
      `GET ${there}`,
      "EXEC",
    );
    const [before, own, after] = elementsOf(Buffer.from(replies[4]!, "latin1")).map(String);
    expect([spec.name, before, after]).toEqual([
      spec.name,
      `:${index + 1}\r\n`,
      bulk(`${index + 1}`),
    ]);
    const isRefused = /in a transaction on another node|outside of MULTI|only the nodes/.test(own!);
    if (!isRefused && !spec.name.endsWith("|help")) forwarded.push(spec.name);
    client.close();
  }
  expect(forwarded.join(" ")).toBe(
    [
      "cluster|countkeysinslot cluster|getkeysinslot cluster|keyslot",
      "command command|count command|docs command|getkeys command|getkeysandflags command|info command|list",
      "dbsize echo function|delete function|dump function|flush function|list function|load function|restore",
      "keys ping publish pubsub|channels pubsub|numpat pubsub|numsub pubsub|shardchannels pubsub|shardnumsub",
      "randomkey scan script|load select time unwatch wait waitaof",
    ].join(" "),
  );
}, 120_000);

test("a refused command changes neither node, and the connection keeps its protocol", async () => {
  const { here, there } = fixture;
  const client = await fixture.named();
  await ask(client, `SET ${here} 1`, `HSET ${there} f v`);
  const replies = await ask(
    client,
    "MULTI",
    "FLUSHALL",
    "HELLO 3",
    `HGETALL ${there}`,
    "CLIENT SETNAME x",
    "EXEC",
  );
  const refused = (name: string) =>
    `-ERR ${name} is not possible in a transaction on another node: send it outside of MULTI\r\n`;
  const hash = `*2\r\n${bulk("f")}${bulk("v")}`;
  expect(replies.at(-1)).toBe(
    `*4\r\n${refused("FLUSHALL")}${refused("HELLO")}${hash}${refused("CLIENT SETNAME")}`,
  );
  expect(await ask(client, `GET ${here}`, `HGETALL ${there}`)).toEqual([bulk("1"), hash]);
});

test("a watched transaction with a refused command answers nil after a change", async () => {
  const { there } = fixture;
  const client = await fixture.named();
  await ask(client, `WATCH ${there}`);
  await ask(await fixture.named(1), `SET ${there} 1`);
  expect((await ask(client, "MULTI", "INFO", "EXEC")).at(-1)).toBe("*-1\r\n");
});

test("WATCH inside MULTI gets its error for the keys of any node", async () => {
  for (const key of [fixture.here, fixture.there]) {
    const replies = await ask(
      await fixture.named(),
      "MULTI",
      `WATCH ${key}`,
      `INCR ${key}`,
      "EXEC",
    );
    expect(replies.slice(1)).toEqual([
      "-ERR WATCH inside MULTI is not allowed\r\n",
      "+QUEUED\r\n",
      "*1\r\n:1\r\n",
    ]);
  }
});

test("CLUSTER FUNCTIONS is refused in a transaction that an older node forwards", async () => {
  const link = fixture.cluster.writer(1).server.peerLink();
  const bytes = [["MULTI"], ["CLUSTER", "FUNCTIONS", "[]"], ["EXEC"]].map((words) =>
    encodeWords(...words),
  );
  const unit = {
    client: 1,
    slot: slotOfKey(fixture.there),
    epoch: 0,
    isWatched: false,
    watch: undefined,
  };
  const outcome = await new Promise<ForwardOutcome>((settle) =>
    link.execute([{ ...unit, kind: "transaction", protocol: 2, bytes, requests: 3, settle }]),
  );
  link.close();
  expect(outcome.kind === "reply" && String(outcome.bytes)).toContain("only nodes send this");
});
