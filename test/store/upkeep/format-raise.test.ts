import { afterEach, expect, test } from "bun:test";
import { NAMES_FORMAT } from "../../../src/base/record/formats.ts";
import { VICTIMS_END } from "../../../src/lsm/worker/victim-job.ts";
import { readIdentity } from "../../../src/store/directory/identity.ts";
import { RAISED_BYTES_MIN } from "../../../src/store/upkeep/format-raise.ts";
import { numbered, TableStoreRig } from "../table-store-rig.ts";

const VALUE = Buffer.alloc(16 * 1024);

let rig: TableStoreRig;
afterEach(() => rig.store.close());

test("tables get their later format when there is some data and all nodes read it", async () => {
  rig = await new TableStoreRig().open({ compression: () => "lz4" });
  const { log, lsm } = rig.parts;
  const formatAfterUpkeep = async () => {
    rig.store.housekeeping.maintain();
    await rig.flush();
    await lsm.compactAll();
    return readIdentity(rig.files, "/data").format;
  };
  await rig.write(["first"], () => VALUE);
  expect(await formatAfterUpkeep()).toBe(1);

  log.refusalOfFormat = () => new Error("a node is old");
  await rig.write(numbered("k", RAISED_BYTES_MIN / VALUE.length), () => VALUE);
  expect(await formatAfterUpkeep()).toBe(1);
  expect(lsm.bytes).toBeGreaterThan(RAISED_BYTES_MIN);

  log.refusalOfFormat = () => undefined;
  const { openIndex } = log;
  expect(await formatAfterUpkeep()).toBe(NAMES_FORMAT);
  expect(log.openIndex, "a frame tells the replicas").toBeGreaterThan(openIndex);
  await lsm.waitIdle();
  expect(lsm.bytes).toBeLessThan(RAISED_BYTES_MIN / 10);
  expect(lsm.info.plainBytes).toBeGreaterThan(RAISED_BYTES_MIN);
});

test("a log takes the format of its tables, though no frame has it", async () => {
  rig = await new TableStoreRig().open();
  await rig.write(["key"], () => VALUE);
  rig.parts.lsm.layout.follow(NAMES_FORMAT);
  await rig.flush();
  await rig.open();
  expect([rig.parts.log.format, readIdentity(rig.files, "/data").format]).toEqual([
    NAMES_FORMAT,
    NAMES_FORMAT,
  ]);
});

test("a store that is opened without the setting, as by a restore, leaves its tables compressed", async () => {
  rig = await new TableStoreRig().open({ compression: () => "lz4" });
  rig.parts.log.raiseFormat(NAMES_FORMAT);
  await rig.write(numbered("k", 200), () => VALUE);
  await rig.flush();
  await rig.parts.lsm.compactAll();
  await rig.parts.lsm.waitIdle();
  await rig.open();
  await rig.parts.lsm.waitIdle();
  expect(rig.parts.lsm.bytes).toBeLessThan(20 * VALUE.length);
});

test("victims of eviction count with their compressed size", async () => {
  rig = await new TableStoreRig().open({ compression: () => "lz4" });
  const { log, lsm } = rig.parts;
  log.raiseFormat(NAMES_FORMAT);
  await rig.write(numbered("k", 200), () => VALUE);
  await rig.flush();
  await lsm.compactAll();
  await lsm.waitIdle();
  expect(lsm.bytes).toBeLessThan(20 * VALUE.length);
  const { keys } = await lsm.sweeps.victims({
    ranking: { by: "chance", isVolatile: false, salt: 1 },
    rankMax: Number.MAX_VALUE,
    share: 1,
    from: 0,
    to: VICTIMS_END,
    bytesWanted: lsm.bytes / 2,
  });
  expect(keys.slots.length).toBeWithin(80, 120);
});
