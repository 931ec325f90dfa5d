/**
 * One long history of writes, deletions and expiry on two nodes, of which one has no memory for caches. Queries come before, between and
 * after the steps of the sweeps. Both nodes have to give the same replies, and these have to equal a scan of a map.
 *
 * DKV_MODEL_SEED chooses the history, and DKV_MODEL_ROUNDS its length.
 */
import { expect, test } from "bun:test";
import { hashWords } from "../../model/search-model.ts";
import {
  blobOf,
  type PlainDocument,
  type PlainQuery,
  randomDocument,
  randomQuery,
  randomVector,
  schemaOf,
} from "../../model/search-queries.ts";
import { SimRandom } from "../../sim/random.ts";
import type { ReplyValue } from "../../support/raw-connection.ts";
import { SearchNode } from "../search-node.ts";

const SEED = Number(process.env["DKV_MODEL_SEED"] ?? 1);
const ROUNDS = Number(process.env["DKV_MODEL_ROUNDS"] ?? 4);
/** More than one chunk of a column. */
const KEY_COUNT = 1300;
const NUMBERS = 1000;
const ROUND_MS = 1000;

interface Entry {
  readonly document: PlainDocument;
  /** The key expires then, or only the field. */
  expiry?: { readonly timeMs: number; readonly field: "n" | "tags" | undefined };
}

class History {
  readonly nodes = [new SearchNode(), new SearchNode()] as const;
  readonly #random = new SimRandom(SEED);
  readonly #entries = new Map<string, Entry>();
  readonly #isJson: boolean;

  constructor(isJson: boolean) {
    this.#isJson = isJson;
  }

  async begin(): Promise<void> {
    for (const node of this.nodes) await node.start();
    Object.defineProperty(this.nodes[1].store.caches.derived, "capacityBytes", { value: 0 });
    await this.#write([
      ["FT.CREATE", "i", "ON", this.#isJson ? "JSON" : "HASH", "SCHEMA", ...schemaOf(this.#isJson)],
    ]);
    for (const node of this.nodes) await node.sweep(0);
    await this.#write(Array.from({ length: KEY_COUNT }, (_, at) => this.#put(`k${at}`)).flat());
  }

  async round(): Promise<void> {
    const random = this.#random;
    const someKeys = (most: number) =>
      Array.from({ length: random.between(20, most) }, () => `k${random.below(KEY_COUNT)}`);
    await this.#write([
      ...someKeys(400).flatMap((key) => this.#put(key)),
      ...someKeys(150).map((key) => this.#delete(key)),
    ]);
    for (const freedCount of [10, Infinity]) {
      this.#pass(ROUND_MS / 2);
      await this.#compare();
      await this.nodes[0].waitForFills();
      for (const node of this.nodes) await node.sweep(freedCount);
    }
    await this.#compare();
  }

  async #write(commands: string[][]): Promise<void> {
    for (const node of this.nodes)
      expect((await node.send(commands)).filter((reply) => /^-[A-Z]/.test(`${reply}`))).toEqual([]);
  }

  #delete(key: string): string[] {
    this.#entries.delete(key);
    return ["DEL", key];
  }

  #put(key: string): string[][] {
    const random = this.#random;
    const { text, ...others } = randomDocument(random);
    const document = {
      ...others,
      text: text!.split(/[, ]+/, 3).join(" "),
      n: random.below(NUMBERS),
    };
    const commands = [
      this.#delete(key),
      this.#isJson
        ? ["JSON.SET", key, "$", JSON.stringify(document)]
        : ["HSET", key, ...hashWords(document)],
    ];
    const entry: Entry = { document };
    this.#entries.set(key, entry);
    if (random.chance(0.75)) return commands;
    const timeMs = this.nodes[0].clock.nowMs + random.between(1, 4 * ROUND_MS);
    const field = this.#isJson ? undefined : random.pick([undefined, "n", "tags"] as const);
    entry.expiry = { timeMs, field };
    return [
      ...commands,
      field === undefined
        ? ["PEXPIREAT", key, `${timeMs}`]
        : ["HPEXPIREAT", key, `${timeMs}`, "FIELDS", "1", field],
    ];
  }

  #pass(ms: number): void {
    for (const { clock } of this.nodes) clock.nowMs += ms;
    for (const [key, { document, expiry }] of this.#entries) {
      if (expiry === undefined || expiry.timeMs > this.nodes[0].clock.nowMs) continue;
      if (expiry.field === undefined) this.#entries.delete(key);
      else delete document[expiry.field];
    }
  }

  /** Returns the reply that both nodes give, after `shown`. */
  async #ask(words: string[], options: string, shown = (reply: ReplyValue[]): unknown => reply) {
    const vectors = ["origin", blobOf([0, 0]), "q", blobOf(randomVector(this.#random))];
    const command = [...words, ...`${options} TIMEOUT 0 DIALECT 2 PARAMS 4`.split(" "), ...vectors];
    const title = `seed ${SEED}: ${words.join(" ")} ${options}`;
    const replies = (await Promise.all(this.nodes.map((node) => node.send([command])))).flat();
    expect(replies[0], title).toBeArray();
    const [cached, plain] = (replies as ReplyValue[][]).map(shown);
    expect(cached, title).toEqual(plain);
    return cached;
  }

  async #compare(): Promise<void> {
    const least = this.#random.below(NUMBERS / 2);
    await this.#compareFor({ text: `@n:[${least} +inf]`, matches: ({ n }) => Number(n) >= least });
    await this.#compareFor(randomQuery(this.#random, 1));
  }

  async #compareFor({ text, matches }: PlainQuery): Promise<void> {
    const random = this.#random;
    const title = `seed ${SEED}: ${text}`;
    const found = [...this.#entries].filter(([, { document }]) => matches(document));
    const search = ["FT.SEARCH", "i", text];
    const listed = await this.#ask(search, "NOCONTENT LIMIT 0 9999", ([total, ...keys]) => [
      total,
      keys.sort(),
    ]);
    expect(listed, title).toEqual([found.length, found.map(([key]) => key).sort()]);

    const groups = await this.#ask(
      ["FT.AGGREGATE", "i", text],
      "GROUPBY 1 @place REDUCE SUM 1 @n AS sum",
      (reply) => reply.slice(1).sort(),
    );
    const sums = new Map<string | null, number>();
    for (const [, { document }] of found) {
      const { place = null, n = 0 } = document;
      sums.set(place, (sums.get(place) ?? 0) + Number(n));
    }
    expect(groups, title).toEqual(
      [...sums].map(([place, sum]) => ["place", place, "sum", `${sum}`]).sort(),
    );

    // Other scorers count the dead documents, and the sweeps of the two nodes are not in step.
    const order = random.pick(["n ASC", "n DESC", "tags ASC", "tags DESC"]);
    await this.#ask(search, `SORTBY ${order} RETURN 2 n tags WITHSCORES SCORER DISMAX LIMIT 3 70`);
    if (!this.#isJson)
      await this.#ask(["FT.AGGREGATE", "i", `(${text})=>[KNN 5 @v $q AS d]`], "SORTBY 1 @d");
  }
}

test.each(["hashes", "JSON"])(
  "queries on %s give the same with and without caches, through a long history",
  async (kind) => {
    const history = new History(kind === "JSON");
    try {
      await history.begin();
      for (let round = 0; round < ROUNDS; round++) await history.round();
      expect(history.nodes.map(({ store }) => store.caches.derived.usedBytes > 0)).toEqual([
        true,
        false,
      ]);
    } finally {
      for (const node of history.nodes) await node.stop();
    }
  },
  900_000,
);
