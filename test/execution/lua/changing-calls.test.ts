/** Commands that ask for other slow work each time that they run: each gets its own result, and each ends. */
import { afterAll, beforeAll, beforeEach, describe, expect, spyOn, test } from "bun:test";
import type { Store } from "../../../src/store/store.ts";
import { until } from "../../support/dkv-cluster.ts";
import { askValue, RawConnection } from "../../support/raw-connection.ts";
import { StaticCluster } from "../../support/static-cluster.ts";

const MIB = 1 << 20;
const UNIT_BYTES_MAX = 8 * MIB;
/** Differs in each run. */
const NOW = "local now=table.concat(redis.call('time'),'.')";
const LARGE = "string.rep('x',1100000)";

let cluster: StaticCluster;
let client: RawConnection;
let store: Store;
const ask = (...words: string[]) => askValue(client, ...words);
const run = (script: string) => ask("EVAL", script, "0");

beforeAll(async () => {
  cluster = await StaticCluster.start({ sets: [1], mode: "plain", unitBytesMax: UNIT_BYTES_MAX });
  ({ store } = cluster.writer(0));
  client = await RawConnection.open(cluster.writer(0).port);
});
beforeEach(async () => {
  await until("all memory is given back", async () => store.account.heldBytes === 0);
  await ask("FLUSHALL");
  await ask("MSET", "a", "\xff".repeat(2 * MIB), "b", "\x0f".repeat(2 * MIB));
});
afterAll(() => {
  client.close();
  return cluster.stop();
});

function write(key: string, value: string): Promise<void> {
  return store.runUnit(() => {
    store.select(Buffer.from(key), 0, key.length);
    store.strings.put(Buffer.from(value), 0, value.length, 0);
  });
}

function append(key: string, value: string): Promise<void> {
  return store.runUnit(() => {
    store.select(Buffer.from(key), 0, key.length);
    const exists = store.find();
    store.strings.patch(exists, store.strings.length, Buffer.from(value), 0, value.length);
  });
}

/** Runs `change` after each run that asks for work of such a kind, before that work starts. */
function beforeWork(kinds: RegExp, change: (count: number) => Promise<void> | undefined) {
  const prepare = store.prepare.bind(store);
  let count = 0;
  return spyOn(store, "prepare").mockImplementation((start, kind = "", before) => {
    const changed = async () => {
      const { space } = store;
      if (kinds.test(kind)) await change(++count);
      store.space = space;
      return start();
    };
    return prepare(changed, kind, before);
  });
}

describe("a script that runs again", () => {
  test("counts the bits of its own range", async () => {
    await write("last", "7");
    using _ = beforeWork(/^job/, () => write("last", "3"));
    const count = "redis.call('bitcount','a',0,16000000+redis.call('get','last'),'bit')";
    expect(await run(`return ${count}`)).toBe(16_000_004);
  });

  test("stores the result of its own operation", async () => {
    await write("operation", "and");
    using _ = beforeWork(/^job/, () => write("operation", "xor"));
    await run("redis.call('bitop',redis.call('get','operation'),'c','a','b')");
    expect(await ask("GETRANGE", "c", "-1", "-1")).toBe("\xf0");
  });

  test("gets the reply of a job in its own protocol", async () => {
    await run("for i=1,5000 do redis.call('zadd','z',i,i) end");
    await write("protocol", "2");
    using _ = beforeWork(/^job/, () => write("protocol", "3"));
    const range = "redis.call('zrange','z',0,-1,'withscores')";
    expect(
      await run(`redis.setresp(redis.call('get','protocol')) return ${range}[2][2].double`),
    ).toBe(2);
  });

  test.each([
    ["in the value", `redis.call('set','c',now..${LARGE})`, "redis.call('getrange','c',0,#now-1)"],
    ["in the key", `redis.call('set',now,now..${LARGE})`, "redis.call('getrange',now,0,#now-1)"],
    [
      "in a value that it copies",
      "redis.call('setrange','a',0,now) redis.call('copy','a','c')",
      "redis.call('getrange','c',0,#now-1)",
    ],
  ])("writes a large value with TIME %s, and stages it only once", async (_name, set, get) => {
    let stagings = 0;
    using _ = beforeWork(/^stage/, (count) => {
      stagings = count;
    });
    const now = await run(`${NOW} ${set} return now`);
    expect(now).toMatch(/^\d+\.\d+$/);
    expect(await run(`local now='${now}' return ${get}`)).toBe(now);
    expect(stagings).toBe(1);
  });

  test("still stages what it repeats, and so writes more than a unit holds", async () => {
    const copies = "for i=1,6 do redis.call('copy','a','c'..i) end";
    expect(await run(`${NOW} redis.call('set',now,${LARGE}) ${copies} return 1`)).toBe(1);
    expect(await ask("BITCOUNT", "c6")).toBe(16 * MIB);
  });

  test("is refused if what it does not repeat is more than a unit holds", async () => {
    await ask("SETRANGE", "huge", `${UNIT_BYTES_MAX}`, "x");
    expect(await run(`${NOW} redis.call('copy','huge',now)`)).toStartWith(
      "-TRYAGAIN the script's large writes differ",
    );
    expect(await ask("DBSIZE")).toBe(3);
  });
});

describe("a command whose value grows between two runs", () => {
  test("BITOP has the length of the new value", async () => {
    await append("a", "1");
    using _ = beforeWork(/^job/, (count) => (count === 1 ? append("a", "23") : undefined));
    expect(await ask("BITOP", "AND", "c", "a", "b")).toBe(2 * MIB + 3);
    expect(await ask("STRLEN", "c")).toBe(2 * MIB + 3);
  });

  test("GET ends if that never stops, and holds memory for one copy", async () => {
    const used = new Set<number>();
    using _ = beforeWork(/^job/, () => {
      used.add(Math.floor(store.account.heldBytes / MIB));
      // The second attempt holds the key, so its write waits.
      void append("a", "more");
      return undefined;
    });
    expect(`${await ask("GET", "a")}`.slice(2 * MIB - 1)).toMatch(/^\xff(more)+$/);
    expect(used).toEqual(new Set([2]));
  });
});

test("a command of a transaction keeps its result when an earlier one asks for new work", async () => {
  let jobs = 0;
  using _ = beforeWork(/^job/, (count) => {
    jobs = count;
    return count === 2 ? append("a", "\x01") : undefined;
  });
  for (const words of [["MULTI"], ["BITCOUNT", "a"], ["BITCOUNT", "b"]]) await ask(...words);
  expect(await ask("EXEC")).toEqual([16 * MIB + 1, 8 * MIB]);
  expect(jobs).toBe(3);
});

test("a script sees its own keys in a slot, whatever number it asks for", async () => {
  const sharded = await StaticCluster.start({ sets: [1] });
  const connection = await RawConnection.open(sharded.writer(0).port);
  const script = `redis.call('set',KEYS[1],1) local slot=redis.call('cluster','keyslot',KEYS[1])
    return {redis.call('cluster','countkeysinslot',slot),redis.call('cluster','getkeysinslot',slot,1+redis.call('time')[2])}`;
  const reply = await askValue(connection, "EVAL", script, "1", "own");
  connection.close();
  await sharded.stop();
  expect(reply).toEqual([1, ["own"]]);
});
