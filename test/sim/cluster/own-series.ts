/**
 * Time series in all slots that one simulated client alone uses, each with a rule. A query by the client's label has to show all
 * their samples, and the sums of these at the destinations.
 *
 * A series is left for another one after a write without a known outcome, which may still run at any time.
 */
import { type CheckedStep, pipelineOf } from "./own-collections.ts";
import type { OwnKeysOptions, Pipeline } from "./own-keys.ts";

const KEYS = 6;
const BUCKET_MS = 100;
const CREATE = `for _, key in ipairs(KEYS) do
  redis.call('TS.CREATE', key, 'ENCODING', 'UNCOMPRESSED', 'DUPLICATE_POLICY', 'SUM', 'LABELS', 'client', ARGV[1])
end
return redis.call('TS.CREATERULE', KEYS[1], KEYS[2], 'AGGREGATION', 'sum', ${BUCKET_MS})`;

const destinationOf = (key: string) => `sums{${key}}`;
const valueAt = (time: number) => (time % 17 === 0 ? Number.NaN : 1);
const addTo = (sums: Map<number, number>, time: number, value: number) =>
  sums.set(time, (sums.get(time) ?? 0) + value);

export class OwnSeries {
  readonly #options: Pick<OwnKeysOptions, "id" | "random" | "onKey">;
  readonly #samples = new Map<string, Map<number, number>>();
  #lastNumber = 0;
  #time = 0;

  constructor(options: Pick<OwnKeysOptions, "id" | "random" | "onKey">) {
    this.#options = options;
  }

  pipeline(length: number): Pipeline {
    const { random } = this.#options;
    const keys = [...this.#samples.keys()];
    const steps =
      keys.length === 0 ? [] : Array.from({ length }, () => this.#write(random.pick(keys)));
    if (keys.length < KEYS) steps.push(this.#create());
    if (random.chance(0.3)) steps.push(this.#query());
    return pipelineOf(steps);
  }

  readAll(): Pipeline {
    return pipelineOf([this.#query()]);
  }

  #create(): CheckedStep {
    const { id, onKey } = this.#options;
    const key = `series-${id}-${++this.#lastNumber}`;
    onKey(key);
    return {
      command: ["EVAL", CREATE, "2", key, destinationOf(key), `${id}`],
      check: ({ outcome }) => {
        if (outcome === "done") this.#samples.set(key, new Map());
      },
    };
  }

  #write(key: string): CheckedStep {
    const { random } = this.#options;
    const samples = this.#samples.get(key)!;
    const isRemoval = random.chance(0.1);
    const from = random.below(this.#time + 1);
    const to = from + random.magnitude(1, this.#time + 1);
    const times = Array.from({ length: random.magnitude(1, 30) }, () =>
      random.chance(0.05) ? from : ++this.#time,
    );
    return {
      command: isRemoval
        ? ["TS.DEL", key, `${from}`, `${to}`]
        : ["TS.MADD", ...times.flatMap((time) => [key, `${time}`, `${valueAt(time)}`])],
      check: ({ outcome }) => {
        if (outcome === "unknown") this.#samples.delete(key);
        if (outcome !== "done") return;
        if (isRemoval) for (let time = from; time <= to; time++) samples.delete(time);
        else for (const time of times) addTo(samples, time, valueAt(time));
      },
    };
  }

  #query(): CheckedStep {
    return {
      command: ["TS.MRANGE", "-", "+", "LATEST", "FILTER", `client=${this.#options.id}`],
      check: ({ outcome, value }) => {
        if (outcome !== "done") return;
        const rows: Map<unknown, unknown[]> =
          value instanceof Map
            ? value
            : new Map((value as unknown[][]).map((row) => [row[0], row]));
        const compare = (key: string, samples: Map<number, number>) => {
          const shown = `${rows.get(key)?.at(-1)}`;
          const expected = `${[...samples].sort(([one], [other]) => one - other)}`;
          if (shown !== expected) throw new Error(`${key} has [${shown}] instead of [${expected}]`);
        };
        for (const [key, samples] of this.#samples) {
          const sums = new Map<number, number>();
          for (const [time, each] of samples)
            if (!Number.isNaN(each)) addTo(sums, time - (time % BUCKET_MS), each);
          compare(key, samples);
          compare(destinationOf(key), sums);
        }
      },
    };
  }
}
