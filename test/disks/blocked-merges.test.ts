/** Merges continue above a table that they cannot read, so writers meet no pressure. */
import { expect, test } from "bun:test";
import { tablePath } from "../../src/lsm/table/table-writer.ts";
import { look } from "../sim/cluster/store-contents.ts";
import { execute } from "../sim/string-commands.ts";
import { numbered, TableStoreRig } from "../store/table-store-rig.ts";
import { flipBitAt } from "../support/disk-damage.ts";

const tuning = {
  partitions: 1,
  burstBytes: 0,
  level0Trigger: 3,
  level0DepthMax: 4,
  level0SlowDepth: 5,
  pendingSlowBytes: 32 * 1024,
};
const KEYS = numbered("key-", 60);

test.each([
  ["the last level", 3],
  ["level 0", 1],
  ["level 0, above older tables", 5],
])("a corrupt table in %s slows no writer, and no older value returns", async (_, soundRounds) => {
  const rig = await new TableStoreRig().open({ tuning });
  const { lsm } = rig.parts;
  const model = new Map<string, string | null>();
  const write = async (keys: readonly string[], value: string | null) => {
    await rig.write(keys, () => (value === null ? undefined : Buffer.from(value)));
    for (const key of keys) model.set(key, value);
  };
  for (let round = 0; round < soundRounds; round++) {
    await write(KEYS, `${round}`.repeat(200));
    await rig.flush();
  }
  const path = tablePath("/data/tables", lsm.tables[0]!.id);
  flipBitAt(rig.files, path, 100);
  for (let round = 0; round < 14; round++) {
    await write(
      [...KEYS.slice(round, 30), ...numbered(`new-${round}-`, 30)],
      `${round}`.padEnd(200),
    );
    await write([KEYS[round]!], null);
    await rig.flush();
  }
  expect([lsm.hasDamage, lsm.debt.pressure]).toEqual([true, 0]);
  flipBitAt(rig.files, path, 100);
  await rig.open({ tuning });
  for (const [key, value] of model)
    expect(
      await look(rig.store, 0, (store) => execute(store, Buffer.from(key), { kind: "get" })),
    ).toBe(value);
  expect(await rig.parts.lsm.compactFully()).toBe("ok");
  await rig.store.close();
});
