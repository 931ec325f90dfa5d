/** Work on large keys continues without a command on them. */
import { expect, spyOn, test } from "bun:test";
import { mayBeUnswept } from "../../../src/base/record/unswept-roots.ts";
import type { Store } from "../../../src/store/store.ts";
import { UnitWork } from "../../../src/store/units/interrupt.ts";
import { LoadingServer } from "../../migration/load/loading-server.ts";
import { openStore, partsOf } from "../../support/store-parts.ts";
import { settle, World } from "../replicated-nodes.ts";
import { MOVE, tryUnit } from "../slot-mover.ts";
import { TableStoreRig } from "../table-store-rig.ts";

const TEXT = "x".repeat(900);
const ALL_SLOTS = [{ start: 0, end: 1023 }];
const TREES = ["stream", "json", "series"];

/** Leaves a key of each kind with work for a sweep, which does not run. */
async function leaveWork(scene: LoadingServer): Promise<void> {
  using _ = spyOn(scene.server.context.store.housekeeping, "runAside").mockResolvedValue();
  const repeat = async (rounds: number, count: number, call: string) => {
    for (let first = 1; first <= rounds * count; first += count) {
      const script = `for i = ${first}, ${first + count - 1} do redis.call(${call}) end return 1`;
      expect(await scene.ask("EVAL", script, "0", TEXT)).toBe(1);
    }
  };
  await repeat(20, 30, "'XADD', 'stream', '*', 'a', ARGV[1]");
  await scene.ask("XTRIM", "stream", "MAXLEN", "1");
  await scene.ask(
    "JSON.SET",
    "json",
    "$",
    JSON.stringify({ kept: new Array(20).fill(TEXT), gone: [] }),
  );
  await repeat(20, 30, `'JSON.ARRAPPEND', 'json', '$.gone', '"' .. ARGV[1] .. '"'`);
  await scene.ask("JSON.DEL", "json", "$.gone");
  await scene.ask("TS.CREATE", "series");
  for (let round = 0; round < 40; round++) {
    const times = Array.from({ length: 500 }, (_, at) => (500 * round + at) ** 3);
    await scene.ask("TS.MADD", ...times.flatMap((ms) => ["series", `${ms}`, `${Math.sin(ms)}`]));
  }
  await scene.ask("TS.DEL", "series", "0", `${19_990 ** 3}`);
  await repeat(20, 1, "'RPUSH', 'list', string.rep(ARGV[1], 40)");
  await scene.ask("LTRIM", "list", "0", "0");
}

async function passSeconds(store: Store, seconds: number): Promise<void> {
  const { log } = store;
  for (let second = 0; second < seconds; second++) {
    store.housekeeping.maintain();
    for (let quiet = 0; quiet < 20;) {
      const sequence = log.nextSequence;
      await store.nextTurn();
      quiet = sequence === log.nextSequence ? quiet + 1 : 0;
    }
  }
}

const runOn = (store: Store, key: string, action: () => void) =>
  store.runUnit(() => {
    store.select(Buffer.from(key), 0, key.length);
    action();
  });

/** Starts no sweep, but does a step of the list's. */
async function unswept(store: Store): Promise<string[]> {
  const keys: string[] = [];
  const { found } = store;
  for (const key of TREES)
    await runOn(store, key, () => {
      if (store.findAny() && mayBeUnswept(found.type, found.bytes, found.valueStart))
        keys.push(key);
    });
  await runOn(store, "list", () => store.collections.list().sweep() && keys.push("list"));
  return keys;
}

test.each(["log", "tables"])(
  "sweeps continue after a restart, with their roots in the %s",
  async (place) => {
    const scene = await LoadingServer.start();
    const rig = new TableStoreRig();
    rig.store = scene.server.context.store;
    rig.parts = partsOf(rig.store);
    spyOn(rig.store.housekeeping, "maintain").mockReturnValue();
    await leaveWork(scene);
    expect(await unswept(rig.store)).toEqual([...TREES, "list"]);
    if (place === "tables") {
      await rig.flush();
      await rig.parts.lsm.compactFully();
    }
    expect(await scene.stop()).toEqual([]);
    const { store } = await openStore({ ...scene.options, onCommitted: () => undefined });
    await passSeconds(store, 2);
    expect(await unswept(store)).toEqual([]);
    await store.close();
  },
);

test("a sweep that has met a frozen slot continues after the move is aborted", async () => {
  const { store } = await new TableStoreRig().open();
  const element = Buffer.alloc(60_000);
  await runOn(store, "list", () => {
    const list = store.collections.list();
    for (const at of [0, 1]) list.add(at, element, 0, element.length);
    list.save();
  });
  await store.slots.freeze(MOVE, ALL_SLOTS);
  await runOn(store, "list", () => {
    const list = store.collections.list();
    list.remove(1, 1);
    list.save();
  });
  await passSeconds(store, 2);
  await store.slots.end(MOVE, false);
  await passSeconds(store, 1);
  expect(await unswept(store)).toEqual([]);
  await store.close();
});

test("chunks that were staged in a slot go after its move is aborted", async () => {
  const rig = await new TableStoreRig().open({ valueBytesMax: 8 << 20 });
  const { store, parts } = rig;
  const value = Buffer.alloc(3 << 20);
  const work = new UnitWork();
  const isDone = await tryUnit(store, work, () => {
    store.select(Buffer.from("k"), 0, 1);
    store.strings.put(value, 0, value.length, 0);
  });
  expect([isDone, parts.log.writtenBytes > 1 << 20]).toEqual([false, true]);
  await store.slots.freeze(MOVE, ALL_SLOTS);
  work.abandon();
  await passSeconds(store, 2);
  await store.slots.end(MOVE, false);
  await passSeconds(store, 1);
  await rig.flush();
  await parts.lsm.compactFully();
  expect(parts.lsm.info.plainBytes).toBeLessThan(10_000);
  await store.close();
});

test("the next writer continues a sweep after a failover", async () => {
  const sizes = { segmentBytes: 1 << 20, segmentCounts: [4, 4, 4] };
  const world = new World({ random: () => 0.5, policy: "always", ...sizes });
  await world.open();
  spyOn(world.writer.session.store.housekeeping, "runAside").mockResolvedValue();
  const element = Buffer.alloc(36_000);
  for (let count = 0; count <= 20; count++)
    await world.write((session) => {
      session.select("list");
      const list = session.store.collections.list();
      if (count < 20) list.add(count, element, 0, element.length);
      else list.remove(1, 19);
      list.save();
      return [];
    });
  for (const node of world.replicas) while (node.last < world.writer.last) await world.ship(node);
  await settle();
  world.commit(true);
  await world.elect(world.replicas[0]!);
  const { store } = world.writer.session;
  await passSeconds(store, 1);
  expect(store.log.nextSequence).toBeGreaterThan(world.replicas[0]!.log.nextSequence);
  expect(await unswept(store)).toEqual([]);
  await world.close();
});
