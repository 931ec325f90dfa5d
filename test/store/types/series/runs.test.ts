/** Any run comes back bit for bit, and decimal values take little room. */
import { expect, test } from "bun:test";
import { SAMPLE_TIME_MAX } from "../../../../src/base/record/series-shape.ts";
import {
  encodedRun,
  encodeRun,
  isSoundRun,
  RUN_KEY_BYTES,
  RUN_SAMPLES_MAX,
  RunKey,
  Samples,
} from "../../../../src/store/types/series/runs.ts";
import { ItemPage, ItemPageKind } from "../../../../src/store/types/trees/item-page.ts";
import { SimRandom } from "../../../sim/random.ts";

const ODD = [
  0,
  Number.NaN,
  Infinity,
  Number.MIN_VALUE,
  Number.MAX_VALUE,
  0.1 + 0.2,
  1e-15,
  1e-16,
  1e21,
];
const VALUES: ((random: SimRandom) => number)[] = [
  (random) => random.below(3),
  (random) => random.pick(ODD),
  (random) => random.magnitude(1, 1e6) / 10 ** random.below(17),
  (random) => random.magnitude(1, 2 ** 50) / 100,
  (random) => 2 ** random.pick([27, 28, 31, 32, 49, 50]) - random.below(3),
  (random) => 2 ** random.between(50, 53) + random.between(-3, 3),
  (random) => Buffer.from(random.bytes(8)).readDoubleBE(),
];

function randomRun(random: SimRandom): Samples {
  const run = new Samples();
  const kinds = random.shuffle(VALUES).slice(0, random.between(1, 2));
  const count = random.pick([RUN_SAMPLES_MAX, random.magnitude(1, RUN_SAMPLES_MAX)]);
  const step = random.magnitude(1, SAMPLE_TIME_MAX);
  const jitter = random.pick([1, 3, 2 ** 48, SAMPLE_TIME_MAX]);
  let time = random.pick([0, 2 ** 32 - 2, SAMPLE_TIME_MAX - step]);
  for (
    ;
    time <= SAMPLE_TIME_MAX && run.count < count;
    time += step + random.magnitude(1, jitter) - 1
  )
    run.add(time, random.pick([1, -1]) * random.pick(kinds)(random));
  return run;
}

test("a run keeps any times and doubles", () => {
  const leaf = new ItemPage();
  for (let seed = 1; seed <= 3000; seed++) {
    const random = new SimRandom(seed);
    const run = randomRun(random);
    const start = random.pick([0, random.below(run.count)]);
    const end = random.pick([run.count, random.between(start + 1, run.count)]);
    const length = encodeRun(run, start, end, random.chance(0.9));
    leaf.clear(ItemPageKind.LEAF);
    leaf.bytes.set(
      new RunKey().set(run.times[start]!, end - start).bytes,
      leaf.insert(0, RUN_KEY_BYTES, 0, length),
    );
    leaf.bytes.set(encodedRun.subarray(0, length), leaf.valueAt(0));
    const read = new Samples();
    expect([isSoundRun(leaf, 0, read), read.times, read.values], `seed ${seed}`).toEqual([
      true,
      run.times.slice(start, end),
      run.values.slice(start, end),
    ]);
  }
});

test("a gauge with regular times takes one byte a sample", () => {
  const run = new Samples();
  for (let at = 0; at < RUN_SAMPLES_MAX; at++) run.add(1.7e12 + 1000 * at, (213 + (at % 7)) / 10);
  expect(encodeRun(run, 0, run.count, true)).toBe(4 + RUN_SAMPLES_MAX);
});
