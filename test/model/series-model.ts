/** Sends random commands of time series to a server, and compares each reply with that of plain arrays. DKV_MODEL_SEED: the seed. */
import { expect } from "bun:test";
import { SimRandom } from "../sim/random.ts";
import { until } from "../support/dkv-cluster.ts";
import { askEach, RawConnection, type ReplyValue } from "../support/raw-connection.ts";
import { differenceOf, SeriesReads } from "./series-reads.ts";
import { KEY_GROUPS, type SeriesExchange, SeriesWrites } from "./series-writes.ts";
import type { Subject } from "./subject.ts";

/** So many samples need a tree of three levels. */
const LONG_SAMPLES = 10_000;
const ROUNDS_PER_FILL = 12;
const RETAINED_SAMPLES = 300;
const ROUNDS_PER_KILL = 50;

export async function askSeries(
  port: number,
  exchanges: readonly SeriesExchange[],
  protocol = 2,
): Promise<ReplyValue[]> {
  const connection = await RawConnection.open(port);
  // A node forwards the commands of a client that has named its library.
  const greeting = [
    ["HELLO", `${protocol}`],
    ["CLIENT", "SETINFO", "LIB-NAME", "series-model"],
  ];
  const requests = [...greeting, ...exchanges.map(([words]) => words.map(String))];
  const replies = await askEach(connection, requests).finally(() => connection.close());
  return replies.slice(greeting.length);
}

/** Describes the first wrong reply. */
export function firstDifference(
  replies: readonly ReplyValue[],
  exchanges: readonly SeriesExchange[],
): string | undefined {
  for (const [at, [words, expected]] of exchanges.entries()) {
    const difference = differenceOf(replies[at], expected);
    if (difference !== undefined) return `${words.join(" ").slice(0, 500)}: ${difference}`;
  }
  return undefined;
}

export const inTransaction = (exchanges: readonly SeriesExchange[]): SeriesExchange[] => [
  [["MULTI"], "OK"],
  ...exchanges.map(([words]): SeriesExchange => [words, "QUEUED"]),
  [["EXEC"], exchanges.map(([, reply]) => reply)],
];

export class SeriesModel {
  readonly #server: Pick<Subject, "port">;
  readonly #isSharded: boolean;
  readonly #seed = Number(process.env["DKV_MODEL_SEED"] ?? 1);
  readonly #random = new SimRandom(this.#seed);
  readonly #writes = new SeriesWrites(this.#random);
  #round = 0;

  constructor(server: Pick<Subject, "port">, { isSharded = false } = {}) {
    this.#server = server;
    this.#isSharded = isSharded;
  }

  /** Sends one pipeline or transaction for the keys with this hash tag. */
  async play(tag = this.#random.below(KEY_GROUPS.length)): Promise<void> {
    const random = this.#random;
    const group = KEY_GROUPS[tag]!;
    const [key, other] = random.shuffle(group) as [string, string];
    if (this.#round++ % ROUNDS_PER_FILL === 0)
      await this.#compare(this.#writes.fill(key, other, LONG_SAMPLES));
    else if (random.chance(0.1)) await this.#expire(key);
    const protocol = random.pick([2, 3] as const);
    const reads = new SeriesReads(this.#writes, random, protocol);
    const isAtomic = random.chance(0.2);
    const exchanges = Array.from({ length: 60 }, () => {
      if (random.chance(0.5)) return this.#writes.next(group);
      const hasQuery = !(isAtomic && this.#isSharded) && random.chance(0.2);
      return hasQuery ? reads.byLabels() : reads.ofKey(random.pick(group));
    });
    await this.#compare(isAtomic ? inTransaction(exchanges) : exchanges, protocol);
  }

  /** Takes one series and its rules through about twenty retentions. */
  async playHistory(): Promise<void> {
    const group = this.#random.pick(KEY_GROUPS);
    const reads = new SeriesReads(this.#writes, this.#random, 2);
    await this.#compare(this.#writes.beginHistory(group, 10 * RETAINED_SAMPLES));
    for (let step = 0; step < 20; step++)
      await this.#compare([
        ...this.#writes.continueHistory(group[0]!, this.#random.between(1, 2 * RETAINED_SAMPLES)),
        ...reads.everything(group),
        reads.byLabels(),
      ]);
  }

  compareAll(): Promise<void> {
    return this.#compare(new SeriesReads(this.#writes, this.#random, 2).everything());
  }

  async #expire(key: string): Promise<void> {
    await this.#compare([[["PEXPIRE", key, 1], this.#writes.forget(key)]]);
    await until(
      "the series has expired",
      async () => (await askSeries(this.#server.port, [[["EXISTS", key], 0]]))[0] === 0,
    );
  }

  async #compare(exchanges: readonly SeriesExchange[], protocol = 2): Promise<void> {
    const replies = await askSeries(this.#server.port, exchanges, protocol);
    expect(
      firstDifference(replies, exchanges),
      `seed ${this.#seed}, round ${this.#round}`,
    ).toBeUndefined();
  }
}

/** The subject crashes at least once. */
export async function compareSeries(subject: Subject, rounds: number): Promise<void> {
  const model = new SeriesModel(subject);
  for (let round = 0; round < rounds; round++) {
    await model.play();
    if (round % ROUNDS_PER_FILL === ROUNDS_PER_FILL - 1) await model.playHistory();
    if ((round - (rounds >> 1)) % ROUNDS_PER_KILL !== 0) continue;
    await subject.crash();
    await model.compareAll();
  }
  await model.compareAll();
}
