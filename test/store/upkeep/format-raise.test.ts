import { afterEach, expect, test } from "bun:test";
import { NAMES_FORMAT } from "../../../src/base/record/formats.ts";
import { VICTIMS_END } from "../../../src/lsm/worker/victim-job.ts";
import { keepFormat } from "../../support/earlier-format.ts";
import { numbered, TableStoreRig } from "../table-store-rig.ts";

const VALUE = Buffer.alloc(16 * 1024);

let rig: TableStoreRig;
afterEach(() => rig.store.close());

test("the tables of an earlier log are compressed after its first write, and not before", async () => {
  rig = await new TableStoreRig().open({ compression: () => "lz4" });
  const { log, lsm } = rig.parts;
  const endFirstFormat = keepFormat(log);
  await rig.write(numbered("k", 200), () => VALUE);
  await rig.flush();
  endFirstFormat();
  rig.store.housekeeping.maintain();
  await lsm.compactAll();
  await lsm.waitIdle();
  expect(lsm.bytes).toBeGreaterThan(200 * VALUE.length);

  await rig.write(["first"], () => VALUE);
  rig.store.housekeeping.maintain();
  await lsm.waitIdle();
  expect(lsm.bytes).toBeLessThan(20 * VALUE.length);
  expect(lsm.info.plainBytes).toBeGreaterThan(200 * VALUE.length);
});

test("a log takes the format of its tables, though no frame has it", async () => {
  rig = await new TableStoreRig().open();
  keepFormat(rig.parts.log);
  await rig.write(["key"], () => VALUE);
  rig.parts.lsm.layout.follow(NAMES_FORMAT);
  await rig.flush();
  await rig.open();
  expect(rig.parts.log.format).toBe(NAMES_FORMAT);
});

test("a store that is opened without the setting, as by a restore, leaves its tables compressed", async () => {
  rig = await new TableStoreRig().open({ compression: () => "lz4" });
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
  const { lsm } = rig.parts;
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
