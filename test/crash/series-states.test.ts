/**
 * Power fails at random moments while time series are written. Samples, the results of rules and the index of labels then show
 * one whole number of commands, the answered ones among them. DKV_CRASH_STATES: about how many states are checked.
 */
import { expect, test } from "bun:test";
import { imageOf, StartingNode } from "../migration/load/starting-node.ts";
import { askSeries, firstDifference } from "../model/series-model.ts";
import { SeriesReads } from "../model/series-reads.ts";
import { KEY_GROUPS, type SeriesExchange, SeriesWrites } from "../model/series-writes.ts";
import { SimRandom } from "../sim/random.ts";
import { checkOf } from "../store/door-support.ts";
import { CrashStates, seededRandom } from "../support/crash-states.ts";

const STATES_PER_SEED = 30;
const SEEDS = Math.ceil(Number(process.env["DKV_CRASH_STATES"] ?? 30) / STATES_PER_SEED);
const COMMANDS = 100;
const KEYS = KEY_GROUPS[0]!;
/** Fills segments, so that series reach tables. */
const FILLER: SeriesExchange = [["SET", "filler", "f".repeat(8000)], "OK"];

interface Moment {
  /** Number of the disk's changes when the command was answered. */
  readonly changeCount: number;
  readonly reads: SeriesExchange[];
}

async function writeSeries(node: StartingNode, random: SimRandom): Promise<Moment[]> {
  const writes = new SeriesWrites(random);
  const reads = new SeriesReads(writes, random, 2);
  const history: Moment[] = [];
  for (let at = 0; at < COMMANDS; at++) {
    const exchanges = at === 0 ? writes.fill(KEYS[0]!, KEYS[1]!, 600) : [FILLER, writes.next(KEYS)];
    expect(firstDifference(await askSeries(node.port, exchanges), exchanges)).toBeUndefined();
    history.push({ changeCount: node.fileSystem.trace.length, reads: reads.everything(KEYS) });
  }
  return history;
}

test.each(Array.from({ length: SEEDS }, (_, seed) => seed + 1))(
  "a series recovers with its rules and labels, seed %d",
  async (seed) => {
    const random = new SimRandom(seed);
    const first = await new StartingNode(imageOf({}), ["--appendfsync", "always"]).start();
    const history = await writeSeries(first, random).finally(() => first.stop());
    const { trace } = first.fileSystem;
    const states = new CrashStates(first.fileSystem);
    const chance = seededRandom(seed);
    let checkedCount = 0;
    for (const [at, { change }] of trace.entries()) {
      const answered = history.findLastIndex(({ changeCount }) => changeCount <= at);
      if (answered >= 0 && random.chance(STATES_PER_SEED / trace.length)) {
        const node = await new StartingNode(states.choose(chance).image).start();
        const replies = await askSeries(node.port, history[0]!.reads).finally(() => node.stop());
        const allowed = history.slice(answered, answered + 2);
        expect(allowed.map(({ reads }) => firstDifference(replies, reads))).toContain(undefined);
        expect(checkOf(node.fileSystem).damage).toEqual([]);
        checkedCount++;
      }
      states.add(change);
    }
    expect(checkedCount).toBeGreaterThan(0);
  },
  120_000,
);
