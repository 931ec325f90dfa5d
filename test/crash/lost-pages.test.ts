/**
 * A sync that fails may leave the system with pages that it shows and never writes. A start that finds such frames must put
 * them on the disk: a sync alone would have nothing to do, and power would take what was called durable since.
 */
import { expect, test } from "bun:test";
import { InlineExecutor } from "../../src/lsm/worker/storage-executor.ts";
import { CrashStates, seededRandom } from "../support/crash-states.ts";
import { SimulatedClock } from "../support/simulated-clock.ts";
import { TracedFileSystem } from "../support/traced-file-system.ts";
import { differences } from "./history.ts";
import { DIRECTORY, StoreSession } from "./store-session.ts";

const SEGMENT_BYTES = 64 * 1024;
const VALUE_BYTES = 4000;
const WALL_MS = 1_700_000_000_000;
/** The first ones are synced; the others fill the rest of the segment and a part of the next. */
const SYNCED_KEYS = 3;
const KEYS = 24;

function open(fileSystem: TracedFileSystem<undefined>, session?: StoreSession) {
  return StoreSession.open(
    {
      ...{ fileSystem, clock: new SimulatedClock(WALL_MS, true), policy: "always" },
      ...{ executor: new InlineExecutor(fileSystem), segmentBytes: SEGMENT_BYTES },
      segmentCount: 16,
    },
    session?.units ?? [],
  );
}

async function put(session: StoreSession, name: string): Promise<void> {
  await session.run(() => [session.put(name, Buffer.alloc(VALUE_BYTES, name), 0)]);
  for (let turn = 0; turn < 8; turn++) await new Promise((resolve) => setImmediate(resolve));
}

/** All pages of log files that no sync has covered are taken for written. */
function failSyncs(fileSystem: TracedFileSystem<undefined>, states: CrashStates): void {
  for (const { change } of fileSystem.trace) {
    if (change.kind === "create" && change.path.endsWith(".log"))
      states.failSync(change.file, fileSystem.changeCount, () => false);
  }
}

test("frames whose sync has failed are on the disk once a start has served them", async () => {
  const fileSystem = new TracedFileSystem(new Map(), () => undefined);
  const first = await open(fileSystem);
  for (let i = 0; i < SYNCED_KEYS; i++) await put(first, `key-${i}`);
  fileSystem.holdsSyncs = true;
  for (let i = SYNCED_KEYS; i < KEYS; i++) await put(first, `key-${i}`);
  expect(fileSystem.list(`${DIRECTORY}/wal`).length).toBe(2);
  expect(first.acknowledged).toBe(SYNCED_KEYS);
  const states = new CrashStates(fileSystem);
  for (const { change } of fileSystem.trace) states.add(change);
  failSyncs(fileSystem, states);
  const seen = fileSystem.trace.length;

  fileSystem.forgetSyncs();
  fileSystem.holdsSyncs = false;
  const second = await open(fileSystem, first);
  await put(second, "after");
  expect(second.acknowledged).toBe(KEYS + 1);
  for (const { change } of fileSystem.trace.slice(seen)) states.add(change);

  for (const { image } of states.states(seededRandom(1))) {
    const third = await open(new TracedFileSystem(image, () => undefined), second);
    const actual = await third.readAll(second.contents.keys());
    const moment = { nowMs: WALL_MS, latestMs: WALL_MS };
    expect(differences(second.contents, actual, moment)).toEqual([]);
    await third.store.close();
  }
});
