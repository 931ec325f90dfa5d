/** Long JSON and Bloom commands pause, wherever they are called, and do what they do without a pause. */
import { afterAll, beforeAll, expect, setDefaultTimeout, spyOn, test } from "bun:test";
import { imageOf, StartingNode } from "../../migration/load/starting-node.ts";
import { askValue, nextValue, RawConnection } from "../../support/raw-connection.ts";

setDefaultTimeout(60_000);

let dkv: StartingNode;
let client: RawConnection;
let other: RawConnection;
const ask = (line: string) => askValue(client, ...line.split(" "));
const many = (length: number, word: (at: number) => string, separator = ",") =>
  Array.from({ length }, (_, at) => word(at)).join(separator);

const NUMBERS = `[${many(4000, (at) => `${at}`)}]`;
const MEMBERS = `{${many(700, (at) => `"m${at}":${at}`)}}`;
const REVERSED = `{${many(700, (at) => `"m${699 - at}":${699 - at}`)}}`;
const TEXT = `"${"t".repeat(250_000)}"`;
const DOCUMENT = `{"rows":[${many(50, (at) => `[${at},1]`)}],"s":"","long":[${TEXT}],"in":[${MEMBERS}]}`;
const LINES = [
  `JSON.SET k $ ${NUMBERS}`,
  `JSON.SET k $.long ${TEXT}`,
  `JSON.SET k $.new ${NUMBERS}`,
  `JSON.SET k $.rows[0][*] ${NUMBERS}`,
  `JSON.MERGE k $ {"a":${MEMBERS},"long":null}`,
  `JSON.MSET ${many(50, (at) => `k $.n${at} 1`, " ")}`,
  `JSON.ARRAPPEND k $.rows ${NUMBERS}`,
  `JSON.ARRINSERT k $.rows 1 ${many(50, (at) => `${at}`, " ")}`,
  `JSON.STRAPPEND k $.s ${TEXT}`,
  "JSON.NUMINCRBY k $.rows[*][0] 1",
  "JSON.ARRTRIM k $.rows[*] 1 1",
  "JSON.ARRPOP k $.long",
  "JSON.DEL k $.rows[*]",
  "JSON.CLEAR k $.rows[*]",
  "JSON.GET k $.long",
  "JSON.MGET none k $.long",
  "JSON.RESP k $.long",
  `JSON.ARRINDEX k $.in ${REVERSED}`,
  `BF.LOADCHUNK f 400001 ${"b".repeat(400_000)}`,
  `BF.MADD f ${many(900, (at) => `${at}`, " ")}`,
  `BF.MEXISTS f ${many(7000, (at) => `${at}`, " ")}`,
];
const WAYS: Record<string, (line: string) => Promise<unknown>> = {
  directly: ask,
  async "in MULTI"(line) {
    for (const each of ["MULTI", "SET before 1", line]) await ask(each);
    return ((await ask("EXEC")) as unknown[])[1];
  },
  "from Lua": (line) => ask(`EVAL return(redis.call(unpack(ARGV))) 0 ${line}`),
};

beforeAll(async () => {
  dkv = await new StartingNode(imageOf({})).start();
  client = await RawConnection.open(dkv.port);
  other = await RawConnection.open(dkv.port);
});
afterAll(async () => {
  client.close();
  other.close();
  await dkv.stop();
});

async function reset(): Promise<void> {
  for (const line of ["DEL k f", `JSON.SET k $ ${DOCUMENT}`, "BF.RESERVE f 0.01 300000"])
    await ask(line);
}

/** Runs `action` while each look at the clock takes longer than a slice. Also returns the number of pauses within commands. */
async function slowly<T>(action: () => Promise<T>, onPause?: (count: number) => void) {
  const { store, scripts } = dkv.server.context;
  const nextTurn = store.nextTurn.bind(store);
  let nowMs = dkv.clock.monotonicMs();
  let pauses = 0;
  using _clock = spyOn(dkv.clock, "monotonicMs").mockImplementation(() => (nowMs += 30));
  using _turns = spyOn(store, "nextTurn").mockImplementation(() => {
    if (scripts.long?.client.slices?.paused !== undefined) {
      pauses++;
      store.select(Buffer.from("another"), 0, 7);
      onPause?.(pauses);
    }
    return nextTurn();
  });
  return { reply: await action(), pauses };
}

test.each(LINES.map((line) => [line.slice(0, 28), line]))("%s pauses", async (_, line) => {
  const contents = async () => Bun.hash(`${await ask(line[0] === "B" ? "DUMP f" : "DUMP k")}`);
  await reset();
  const expected = [await ask(line), await contents()];
  expect(`${expected[0]}`).not.toStartWith("-");
  for (const [way, run] of Object.entries(WAYS)) {
    await reset();
    const { reply, pauses } = await slowly(() => run(line));
    expect(pauses, way).toBeGreaterThan(5);
    expect([reply, await contents()], way).toEqual(expected);
  }
});

test("an error after a pause changes nothing", async () => {
  await reset();
  await ask(`JSON.SET k $.rows[-1][0] ${2n ** 63n - 1n}`);
  for (const run of Object.values(WAYS)) {
    const { reply } = await slowly(() => run("JSON.NUMINCRBY k $.rows[*][0] 1"));
    expect(reply).toContain("64-bit");
    expect(await ask("JSON.GET k $.rows[0]")).toBe("[[0,1]]");
  }
});

test("a command that is taken back in a pause runs again from its start", async () => {
  await reset();
  const revoke = (count: number) =>
    count === 30 && dkv.server.context.store.pipeline.hold.revoke!();
  for (const run of Object.values(WAYS))
    await slowly(() => run("JSON.NUMINCRBY k $.rows[*][1] 1"), revoke);
  expect(await ask("JSON.GET k $.rows[*][1]")).toBe(`[${many(50, () => "4")}]`);
});

test("a command that pauses has each of its events once", async () => {
  await ask("CONFIG SET notify-keyspace-events Edn");
  await askValue(other, "PSUBSCRIBE", "*");
  await slowly(() => ask(`JSON.MSET a $ 1 b $ ${NUMBERS}`));
  await ask("PUBLISH the end");
  for (const event of ["new,a", "json.mset,a", "new,b", "json.mset,b", "the,end"])
    expect(`${await nextValue(other)}`).toEndWith(event);
});

test("JSON.MGET refuses a reply beyond the memory before it reads the text", async () => {
  await reset();
  using batches = spyOn(dkv.server.context.store.json.trees, "batch");
  expect(await ask(`JSON.MGET ${"k ".repeat(500)}$`)).toStartWith("-OOM");
  expect(batches).not.toHaveBeenCalled();
});

test("the commands of a pipeline share the time of their turn", async () => {
  await ask("JSON.SET k $ [1]");
  let nowMs = dkv.clock.monotonicMs();
  using _ = spyOn(dkv.clock, "monotonicMs").mockImplementation(() => nowMs++);
  using waits = spyOn(dkv.server.context.scripts, "runInSlices");
  client.send(Buffer.from("JSON.MGET k .\r\n".repeat(50)));
  for (let count = 0; count < 50; count++) expect(await nextValue(client)).toEqual(["[1]"]);
  expect(waits).toHaveBeenCalled();
});
