/** SCAN, KEYS, DBSIZE and RANDOMKEY on a node of a cluster: which clients see the keys of which writers. */
import { afterAll, beforeAll, beforeEach, expect, test } from "bun:test";
import { askText, askValue, type RawConnection } from "../support/raw-connection.ts";
import { MemoryLinks, type StaticCluster, slotOfKey } from "../support/static-cluster.ts";
import { RoutingFixture } from "./routing-fixture.ts";

const TIMEOUT_MS = 60_000;
const KEYS = 300;

let fixture: RoutingFixture;
let cluster: StaticCluster;
/** Keys of both sets; those of the first come first. */
let keys: string[];

beforeAll(async () => {
  fixture = await RoutingFixture.start(new MemoryLinks());
  ({ cluster } = fixture);
}, TIMEOUT_MS);
afterAll(() => cluster.stop(), TIMEOUT_MS);

beforeEach(async () => {
  fixture.renew();
  keys = [0, 1].flatMap((set) => Array.from({ length: KEYS }, (_, i) => cluster.keyOf(set, i)));
  for (const set of [0, 1])
    expect(await askValue(await named("setup", set), "FLUSHALL")).toBe("OK");
  const client = await named("setup");
  for (const key of keys) expect(await askValue(client, "SET", key, "v")).toBe("OK");
});

async function named(library: string, set = 0, node = 0): Promise<RawConnection> {
  const connection = await fixture.connect(set, node);
  expect(await askValue(connection, "CLIENT", "SETINFO", "LIB-NAME", library)).toBe("OK");
  return connection;
}

/** What a whole scan returns; `between` runs after each page. */
async function scan(
  connection: RawConnection,
  options: string[] = [],
  between: () => Promise<void> = async () => undefined,
): Promise<string[]> {
  const found: string[] = [];
  let cursor = "0";
  do {
    const reply = await askValue(connection, "SCAN", cursor, ...options);
    const [next, page] = reply as readonly [string, readonly string[]];
    cursor = next;
    found.push(...page);
    await between();
  } while (cursor !== "0");
  return found;
}

async function shown(connection: RawConnection): Promise<[string[], string[], unknown]> {
  const listed = (await askValue(connection, "KEYS", "*")) as string[];
  return [
    (await scan(connection)).sort(),
    [...listed].sort(),
    await askValue(connection, "DBSIZE"),
  ];
}

const all = () => [...keys].sort();
const ofSet = (set: number) => keys.slice(set * KEYS, (set + 1) * KEYS).sort();

test(
  "a client that is forwarded sees all keys once through any node, a replica too",
  async () => {
    for (const [set, node] of [
      [0, 0],
      [0, 1],
      [1, 0],
    ] as const) {
      const client = await named("alone", set, node);
      expect(await shown(client)).toEqual([all(), all(), 2 * KEYS]);
    }
    const three = await fixture.connect();
    await askText(three, "HELLO", "3");
    expect(await shown(three)).toEqual([all(), all(), 2 * KEYS]);
    const one = [keys[0]!];
    expect(await scan(three, ["MATCH", one[0]!, "COUNT", "1000"])).toEqual(one);
    expect(await askValue(three, "KEYS", one[0]!)).toEqual(one);
    expect(await scan(three, ["TYPE", "list"])).toEqual([]);
  },
  TIMEOUT_MS,
);

test(
  "RANDOMKEY finds keys of all writers, and nothing when there is none",
  async () => {
    const client = await named("alone");
    const seen = new Set<string>();
    for (let i = 0; i < 200; i++) seen.add((await askValue(client, "RANDOMKEY")) as string);
    for (const set of [0, 1]) expect(ofSet(set).some((key) => seen.has(key))).toBe(true);
    for (const key of keys) if (key !== keys.at(-1)) await askValue(client, "DEL", key);
    expect(await askValue(client, "RANDOMKEY")).toBe(keys.at(-1)!);
    await askValue(client, "DEL", keys.at(-1)!);
    expect(await askText(client, "RANDOMKEY")).toBe("$-1");
  },
  TIMEOUT_MS,
);

test(
  "a client without a name, a cluster client and a READONLY connection see the keys of the node",
  async () => {
    expect(await shown(await fixture.connect())).toEqual([ofSet(0), ofSet(0), KEYS]);
    const reader = await named("cluster-library");
    // The connection that has read the map need not be the one that scans, nor at the same node.
    await askValue(reader, "CLUSTER", "SLOTS");
    for (const set of [0, 1]) {
      const client = await named("cluster-library", set);
      expect(await shown(client)).toEqual([ofSet(set), ofSet(set), KEYS]);
    }
    const readonly = await named("alone");
    await askValue(readonly, "READONLY");
    expect(await shown(readonly)).toEqual([ofSet(0), ofSet(0), KEYS]);
  },
  TIMEOUT_MS,
);

test(
  "a scan finds every key that is there all the time, though slots move to and fro",
  async () => {
    const client = await named("alone");
    let moved = 0;
    const found = await scan(client, ["COUNT", "7"], async () => {
      // Any key, ahead of the scan or behind it, changes its owner together with its slot.
      const key = keys[(moved++ * 37) % keys.length]!;
      const from = cluster.ownerOf(key);
      const to = from === cluster.writer(0) ? 1 : 0;
      const slot = slotOfKey(key);
      const others = keys.filter((each) => slotOfKey(each) === slot);
      cluster.move([slot], to);
      const writer = await named("mover", to);
      for (const each of others) expect(await askValue(writer, "SET", each, "v")).toBe("OK");
      writer.close();
    });
    expect(moved).toBeGreaterThan(20);
    expect(new Set(found)).toEqual(new Set(keys));
    for (const set of [0, 1]) for (const key of ofSet(set)) cluster.move([slotOfKey(key)], set);
  },
  TIMEOUT_MS,
);

test(
  "a scan goes on at any node, waits for a slot that is on its way, and sees what its client has just written",
  async () => {
    const first = await named("alone", 0);
    const second = await named("alone", 1);
    let cursor = "0";
    const found: string[] = [];
    for (let page = 0; page === 0 || cursor !== "0"; page++) {
      const client = page % 2 === 0 ? first : second;
      const reply = await askValue(client, "SCAN", cursor, "COUNT", "50");
      const [next, part] = reply as readonly [string, readonly string[]];
      cursor = next;
      found.push(...part);
    }
    expect(found.sort()).toEqual(all());
    const slot = slotOfKey(keys[0]!);
    cluster.heldSlots.add(slot);
    const waiting = scan(first);
    setTimeout(() => cluster.heldSlots.delete(slot), 100);
    expect((await waiting).sort()).toEqual(all());
    first.send(Buffer.from(`SET ${fixture.there} 1\r\nDBSIZE\r\n`));
    expect(Buffer.from((await first.reply())!).toString()).toBe("+OK\r\n");
    expect(Buffer.from((await first.reply())!).toString()).toBe(`:${2 * KEYS + 1}\r\n`);
  },
  TIMEOUT_MS,
);

test(
  "a client that scans each writer gets the keys of a slot that has left for an hour, and by KEYS for a minute",
  async () => {
    // Earlier tests have moved slots.
    cluster.clock.shiftMs += 2 * 3_600_000;
    const client = await fixture.connect(1);
    const key = keys.at(-1)!;
    const slot = slotOfKey(key);
    const stayed = ofSet(1).filter((each) => slotOfKey(each) !== slot);
    for (const each of ofSet(1)) if (slotOfKey(each) === slot) await askValue(client, "DEL", each);
    cluster.move([slot], 0);
    expect(await askValue(await named("mover"), "SET", key, "v")).toBe("OK");
    const listed = [...stayed, key].sort();
    expect(await shown(client)).toEqual([listed, listed, stayed.length]);
    expect(await scan(client, ["MATCH", key])).toEqual([key]);
    expect(await askValue(client, "EVAL", "return #redis.call('keys', '*')", "0")).toBe(
      stayed.length,
    );
    cluster.clock.shiftMs += 61_000;
    expect(await shown(client)).toEqual([listed, stayed, stayed.length]);
    cluster.clock.shiftMs += 3_600_000;
    expect(await shown(client)).toEqual([stayed, stayed, stayed.length]);
  },
  TIMEOUT_MS,
);
