/**
 * Power fails at random moments while a JSON document is built in a job, changed by paths and swept. The store then holds the
 * result of a whole number of units, the committed ones among them. DKV_CRASH_STATES: about how many states are checked.
 */
import { expect, test } from "bun:test";
import { lastingText } from "../../src/base/json/json-text.ts";
import { InlineExecutor } from "../../src/lsm/worker/storage-executor.ts";
import { atOnce, type Job } from "../../src/store/jobs/job.ts";
import { LONG_ELEMENTS } from "../../src/store/jobs/jobs.ts";
import type { Store } from "../../src/store/store.ts";
import { parsePath } from "../../src/store/types/json/path.ts";
import { buildDocument } from "../../src/store/types/json/whole-text.ts";
import { type Plain, randomPath, randomValue, textOf } from "../model/json-values.ts";
import { SimRandom } from "../sim/random.ts";
import { checkOf } from "../store/door-support.ts";
import { memoryStoreOptions } from "../store/memory-store.ts";
import { CrashStates, seededRandom } from "../support/crash-states.ts";
import { openStore, partsOf } from "../support/store-parts.ts";
import { TracedFileSystem } from "../support/traced-file-system.ts";

const STATES_PER_SEED = 40;
const SEEDS = Math.ceil(Number(process.env["DKV_CRASH_STATES"] ?? 40) / STATES_PER_SEED);
const UNITS = 60;
const UNITS_PER_BUILD = 20;
const KEY = Buffer.from("doc");

async function open(fileSystem: TracedFileSystem<number>): Promise<Store> {
  const options = { ...memoryStoreOptions(), fileSystem, executor: new InlineExecutor(fileSystem) };
  return (await openStore({ ...options, syncPolicy: "always", tuning: { level0Trigger: 2 } }))
    .store;
}

async function read(store: Store): Promise<string> {
  let text = "";
  await store.runUnit(() => {
    store.select(KEY, 0, KEY.length);
    const { value } = store.json.open();
    if (value !== undefined) text = `${store.json.textOf(value)}`;
  });
  return text;
}

function build(store: Store, plain: Plain): Promise<void> {
  const steps = (job: Job) => buildDocument(job, store.json, [Buffer.from(textOf(plain))]);
  const plan = { sources: [], target: KEY, size: LONG_ELEMENTS, steps };
  return store.ownUnits.runPreparing(() =>
    store.jobs.run(plan, { name: () => "", isGone: () => false }).save(0),
  );
}

/** Replaces a random value within the document, and within `plain`. */
function change(store: Store, plain: Plain, random: SimRandom): Promise<void> {
  const { text, places, isStatic } = randomPath(random, plain);
  const { parent, step } = places[0] ?? {};
  if (!isStatic || parent === undefined) return change(store, plain, random);
  const value = randomValue(random, random.pick([1, 100, 9000]));
  if (parent.value instanceof Map) parent.value.set(`${step}`, value);
  else (parent.value as Plain[])[Number(step)] = value;
  const { route } = parsePath(Buffer.from(text).toString("latin1"));
  return store.runUnit(() => {
    store.select(KEY, 0, KEY.length);
    atOnce(
      store.json
        .open()
        .update(route, (old) => store.json.editor.replace(old, lastingText(textOf(value)))),
    );
    store.json.save();
  });
}

test.each(Array.from({ length: SEEDS }, (_, seed) => seed + 1))(
  "a document recovers whole changes, seed %d",
  async (seed) => {
    const random = new SimRandom(seed);
    const history = [""];
    const fileSystem = new TracedFileSystem(new Map(), () => history.length - 1);
    const store = await open(fileSystem);
    let plain: Plain = [];
    for (let unit = 0; unit < UNITS; unit++) {
      if (unit % UNITS_PER_BUILD === 0) {
        plain = [randomValue(random, 60_000), randomValue(random, 20_000)];
        await build(store, plain);
      } else await change(store, plain, random);
      while (store.committed < store.log.newestIndex) await store.nextTurn();
      history.push(textOf(plain));
      if (random.chance(0.1)) partsOf(store).segments.flushAll();
    }
    await store.close();
    const states = new CrashStates(fileSystem);
    const chance = seededRandom(seed);
    for (const { change: next, stamp } of fileSystem.trace) {
      if (random.chance(STATES_PER_SEED / fileSystem.trace.length)) {
        const disk = new TracedFileSystem(states.choose(chance).image, () => 0);
        const recovered = await open(disk);
        expect(history.slice(stamp, stamp + 2)).toContain(await read(recovered));
        await recovered.close();
        expect(checkOf(disk).damage).toEqual([]);
      }
      states.add(next);
    }
  },
  60_000,
);

const LONG_NAME = "n".repeat(600);
const CHECKED = `{"":[${"true,".repeat(1000)}"element"],"member":false,"${LONG_NAME}":"${"€\\n😀".repeat(1000)}piece"}`;

test.each([
  ["true", "true", undefined],
  ['"element"', '"element ', "no JSON"],
  ["false", "1.000", "not in normal form"],
  ["piece", 'pi"ce', "no JSON"],
  ["memberfalse", "mumberfalse", "names and members"],
])("the check reads a large document whose %s has become %s", async (old, changed, problem) => {
  const disk = new TracedFileSystem(new Map(), () => 0);
  const store = await open(disk);
  await store.runUnit(() => {
    store.select(KEY, 0, KEY.length);
    store.json.open().replace(lastingText(CHECKED));
    atOnce(store.json.build());
    store.json.save();
    const { bytes, end } = partsOf(store).log.active;
    const log = Buffer.from(bytes.buffer, bytes.byteOffset, end);
    log.write(changed, log.indexOf(old));
  });
  await store.close();
  const messages = checkOf(disk).damage.map(({ message }) => message);
  expect(messages).toEqual(problem === undefined ? [] : [expect.stringContaining(problem)]);
});
