import { expect, spyOn, test } from "bun:test";
import { startStandalone } from "../../../src/app/node/standalone-node.ts";
import type { SharedParts } from "../../../src/app/warm-up/scratch-server.ts";
import { DATA_BYTES_MIN, WarmUp } from "../../../src/app/warm-up/warm-up.ts";
import type { LogFields, Logger } from "../../../src/base/logger.ts";
import { Config } from "../../../src/config/config.ts";
import type { Store } from "../../../src/store/store.ts";
import { imageOf, StartingNode } from "../../migration/load/starting-node.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

const MIB = 1 << 20;

function storeOf(bytes: number): Store {
  const half = { bytes: bytes / 2 };
  return { statistics: { tables: { plainBytes: bytes / 2 }, log: half } } as unknown as Store;
}

/** A node with 192 MiB, whose rehearsal would never end by itself. */
function setUp(limitMs = 50) {
  const clock = new SimulatedClock(0);
  const argv = ["--maxmemory", "192mb", "--engine-warm-up-ms", `${limitMs}`];
  const config = Config.load({ argv, environment: {} });
  const node = { residentBytes: 100 * MIB, rounds: 0, isBroken: false, lines: [] as LogFields[] };
  const note = (fields: LogFields) => void node.lines.push(fields);
  const log: Logger = { child: () => log, debug: note, info: note, warn: note, error: note };
  const host = { openFilesMax: 65_536 };
  const modes: unknown[] = [];
  const parts = { clock, config, host, processMemory: { residentBytes: () => node.residentBytes } };
  const warmUp = new WarmUp(parts as unknown as SharedParts, log, async (_, mayContinue, mode) => {
    modes.push(mode);
    if (node.isBroken) throw new Error("no descriptor");
    do node.rounds++;
    while (await mayContinue());
    return node.rounds;
  });
  const pass = async (ms: number) => {
    for (let left = ms; left > 0; left--) {
      clock.advance(1);
      await new Promise(setImmediate);
    }
  };
  return { warmUp, node, pass, host, modes };
}

test.each([
  ["with little data", 50, DATA_BYTES_MIN - 2, 100],
  ["with engine-warm-up-ms 0", 0, DATA_BYTES_MIN, 100],
  ["near maxmemory", 50, DATA_BYTES_MIN, 140],
])("a server %s does not warm up", (_, limitMs, dataBytes, residentMib) => {
  const { warmUp, node } = setUp(limitMs);
  node.residentBytes = residentMib * MIB;
  void warmUp.beforeServing(storeOf(dataBytes));
  expect(node.rounds).toBe(0);
});

test("a warm-up ends when its time is over", async () => {
  const { warmUp, node, pass } = setUp();
  void warmUp.beforeServing(storeOf(DATA_BYTES_MIN));
  await pass(100);
  expect(node.lines).toEqual([{ commands: 50, ms: 50, endedBy: "time" }]);
});

test("a warm-up ends when memory gets short", async () => {
  const { warmUp, node, pass } = setUp();
  void warmUp.beforeServing(storeOf(DATA_BYTES_MIN));
  await pass(5);
  node.residentBytes = 150 * MIB;
  await pass(5);
  expect(node.lines).toEqual([{ commands: 6, ms: 6, endedBy: "memory" }]);
});

test("a server starts although its warm-up has failed", async () => {
  const { warmUp, node } = setUp();
  node.isBroken = true;
  await warmUp.beforeServing(storeOf(DATA_BYTES_MIN));
  expect(node.lines).toEqual([{ error: new Error("no descriptor") }]);
});

test("a store does not take the seconds of a warm-up for a rest", async () => {
  const { parts, clock } = new StartingNode(imageOf({}));
  const timers = spyOn(clock, "every");
  const fireTimers = () => {
    for (const [, fire] of timers.mock.calls) fire();
  };
  let maintain: unknown;
  const node = await startStandalone(parts, ({ housekeeping }) => {
    maintain = spyOn(housekeeping, "maintain");
    fireTimers();
    return Promise.resolve();
  });
  try {
    expect(maintain).not.toHaveBeenCalled();
    fireTimers();
    expect(maintain).toHaveBeenCalled();
  } finally {
    await node.stop();
  }
});

test("a replica warms up once, when it has data, and runs no round after it has lost that role", async () => {
  const { warmUp, node, pass } = setUp();
  let store: Store | undefined = storeOf(0);
  warmUp.whileReplica(
    () => store,
    () => "plain",
  );
  await pass(1000);
  expect(node.rounds).toBe(0);
  store = storeOf(DATA_BYTES_MIN);
  await pass(1025);
  expect(node.rounds).toBe(3);
  store = undefined;
  await pass(100);
  store = storeOf(DATA_BYTES_MIN);
  await pass(2000);
  expect(node.lines).toEqual([{ commands: 3, ms: 30, endedBy: "role" }]);
});

test.each([
  [40, 65_536, "plain"],
  [100, 65_536, undefined],
  [40, 1024, undefined],
])(
  "a replica with %d of 192 MiB in use and %d descriptors rehearses the mode %p",
  async (mib, files, mode) => {
    const { warmUp, node, pass, host, modes } = setUp();
    node.residentBytes = mib * MIB;
    host.openFilesMax = files;
    warmUp.whileReplica(
      () => storeOf(DATA_BYTES_MIN),
      () => "plain",
    );
    await pass(1000);
    expect(modes).toEqual([mode]);
  },
);
