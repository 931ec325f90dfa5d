/**
 * Random writes of hashes and JSON documents, and random queries. A query has to give what a scan of all documents gives. The model
 * keeps no documents of its own, so keys may expire, be evicted or be restored at any time. It works in a sharded cluster, too.
 */
import { expect } from "bun:test";
import { SimRandom } from "../sim/random.ts";
import { until } from "../support/dkv-cluster.ts";
import { askEach, RawConnection, type ReplyValue } from "../support/raw-connection.ts";
import {
  blobOf,
  KM_PER_DEGREE,
  type PlainDocument,
  randomDocument,
  randomQuery,
  randomVector,
  schemaOf,
} from "./search-queries.ts";
import type { Subject } from "./subject.ts";

type Command = readonly string[];
type IndexName = (typeof INDEXES)[number];
type Documents = [key: string, document: PlainDocument][];

interface Question {
  readonly command: Command;
  expected(documents: Documents): unknown;
  shown?(reply: ReplyValue[]): unknown;
}

const INDEXES = ["HASH", "JSON"] as const;
const JSON_RULES = ["FILTER", "@n!=3", "SCORE_FIELD", "$.n"];
const GROUPS = 30;
/** The keys of a group have one slot. The last one is in no index. */
const keysOf = (group: number) =>
  ["d:a", "d:b", "d:c", `d:${"k".repeat(150)}`, "other"].map((name) => `${name}{${group}}`);
const KEYS = Array.from({ length: GROUPS }, (_, group) => keysOf(group).slice(0, -1))
  .flat()
  .sort();

function pairsOf(words: readonly ReplyValue[]): Record<string, ReplyValue> {
  return Object.fromEntries(
    words.flatMap((word, at) => (at % 2 === 0 ? [[word, words[at + 1]]] : [])),
  );
}

export function hashWords(document: PlainDocument): string[] {
  return Object.entries(document).flatMap(([name, value]) => [
    name,
    name === "v" ? blobOf(value) : `${value}`,
  ]);
}

function documentOf(reply: ReplyValue): PlainDocument | undefined {
  if (typeof reply === "string" && reply.startsWith("{")) return JSON.parse(reply);
  if (!Array.isArray(reply) || reply.length === 0) return undefined;
  const { n, v, ...others } = pairsOf(reply) as Record<string, string>;
  return {
    ...others,
    ...(n !== undefined && { n: n === "many" ? n : Number(n) }),
    ...(v !== undefined && { v: [0, 4].map((at) => Buffer.from(v, "latin1").readFloatLE(at)) }),
  };
}

function randomWrite(random: SimRandom): Command[] {
  const [key, other] = random.shuffle(keysOf(random.below(GROUPS))) as [string, string];
  const document = randomDocument(random);
  const hashWrite = ["HSET", key, ...hashWords(document)];
  const write = random.pick([hashWrite, ["JSON.SET", key, "$", JSON.stringify(document)]]);
  const field = random.pick(["text", "tags", "n", "v"]);
  if (random.chance(0.5)) return random.pick([[write], [["MULTI"], ["DEL", key], write, ["EXEC"]]]);
  return [
    random.pick([
      ["DEL", key],
      ["SET", key, "text"],
      ["RENAME", key, other],
      ["COPY", key, other, "REPLACE"],
      ["PEXPIRE", key, random.pick(["1", "20", "100000000"])],
      ["PERSIST", key],
      ["HDEL", key, field],
      ["HINCRBY", key, "n", "1"],
      ["JSON.DEL", key, `$.${field}`],
      ["JSON.MERGE", key, "$", JSON.stringify(document)],
      [
        "EVAL",
        "redis.call('RESTORE', KEYS[2], 0, redis.call('DUMP', KEYS[1]), 'REPLACE')",
        "2",
        key,
        other,
      ],
    ]),
  ];
}

/** Only the vectors have a weight, and the window has room for all documents. So ties do not matter. */
function hybridQuestion(index: IndexName, [x, y]: number[], radius: number): Question {
  const options = `RANGE 2 RADIUS ${radius} FILTER -@tags:{a} COMBINE LINEAR 6 ALPHA 0 BETA 1 WINDOW 999 LIMIT 0 999`;
  return {
    command: [
      "FT.HYBRID",
      index,
      "SEARCH",
      "talk",
      "VSIM",
      "@v",
      blobOf([x!, y!]),
      ...options.split(" "),
    ],
    expected: (documents) =>
      documents
        .flatMap(([key, { text = "", tags = "", v }]) => {
          const distance = v === undefined ? Infinity : (v[0]! - x!) ** 2 + (v[1]! - y!) ** 2;
          const score =
            distance <= radius && !tags.split(",").includes("a") ? 1 / (1 + distance) : 0;
          return score > 0 || text.includes("talk")
            ? [["__key", key, "__score", `${Number(score.toPrecision(12))}`]]
            : [];
        })
        .sort(),
    shown: (reply) => (reply[3] as ReplyValue[]).sort(),
  };
}

function randomQuestion(random: SimRandom, index: IndexName): Question {
  const { text, matches } = randomQuery(random);
  const [x, y] = randomVector(random) as [number, number];
  const [offset, count] = [random.below(4), random.between(1, 8)];
  const commandOf = (name: string, query: string, options: string) => [
    name,
    index,
    query,
    ...`${options} DIALECT 2 PARAMS 4`.split(" "),
    "origin",
    blobOf([0, 0]),
    "q",
    blobOf([x, y]),
  ];
  const isIndexed = ({ n }: PlainDocument) =>
    typeof n !== "string" && (index === "HASH" || n !== 3);
  if (random.chance(1 / 6)) {
    const hybrid = hybridQuestion(index, [x, y], 500 * count + 0.5);
    return {
      ...hybrid,
      expected: (all) => hybrid.expected(all.filter(([, each]) => isIndexed(each))),
    };
  }
  const numberOf = ([, { n }]: Documents[number]) => Number(n ?? -1e300);
  const { expected, ...question } = random.pick<Question>([
    {
      command: commandOf("FT.SEARCH", text, "NOCONTENT LIMIT 0 10000"),
      expected: (found) => [found.length, found.map(([key]) => key)],
      shown: ([total, ...keys]) => [total, keys.sort()],
    },
    {
      command: commandOf("FT.SEARCH", text, `GEOFILTER place 0 0 ${50 * count} km LIMIT 0 0`),
      expected: (found) => [
        found.filter(
          ([, { place = "" }]) => Math.abs(Number.parseFloat(place)) * KM_PER_DEGREE < 50 * count,
        ).length,
      ],
    },
    {
      command: commandOf("FT.SEARCH", text, `SORTBY n DESC RETURN 1 tags LIMIT ${offset} ${count}`),
      expected: (found) => {
        const page = found
          .sort((one, other) => numberOf(other) - numberOf(one))
          .slice(offset, offset + count);
        return [
          found.length,
          ...page.flatMap(([key, { tags }]) => [key, tags === undefined ? [] : ["tags", tags]]),
        ];
      },
    },
    {
      command: commandOf("FT.AGGREGATE", `(${text})=>[KNN ${count} @v $q AS d]`, "SORTBY 1 @d"),
      expected: (found) => {
        const distances = found.flatMap(([, { v }]) =>
          v === undefined ? [] : (v[0]! - x) ** 2 + (v[1]! - y) ** 2,
        );
        return distances
          .sort((one, other) => one - other)
          .slice(0, count)
          .map((distance) => ["d", `${distance}`]);
      },
      shown: (reply) => reply.slice(1),
    },
    {
      command: commandOf("FT.AGGREGATE", text, "GROUPBY 1 @place REDUCE COUNT 0 AS c"),
      expected: (found) =>
        [...Map.groupBy(found, ([, { place }]) => place ?? null)]
          .map(([place, { length }]) => ["place", place, "c", `${length}`])
          .sort(),
      shown: (reply) => reply.slice(1).sort(),
    },
  ]);
  return {
    ...question,
    expected: (all) => expected(all.filter(([, each]) => isIndexed(each) && matches(each))),
  };
}

export class SearchModel {
  readonly #server: Pick<Subject, "port">;
  readonly #seed = Number(process.env["DKV_MODEL_SEED"] ?? 1);
  readonly #random = new SimRandom(this.#seed);

  constructor(server: Pick<Subject, "port">) {
    this.#server = server;
  }

  async send(commands: readonly Command[]): Promise<ReplyValue[]> {
    const connection = await RawConnection.open(this.#server.port);
    // A node forwards the commands of a client that has named itself.
    const all = [["CLIENT", "SETINFO", "LIB-NAME", "model"], ...commands];
    const replies = await askEach(connection, all);
    connection.close();
    expect(replies.filter((reply) => /^-(ERR internal|MOVED)|^\(closed/.test(`${reply}`))).toEqual(
      [],
    );
    return replies.slice(1);
  }

  /** Creates the indexes between writes. */
  async begin(): Promise<void> {
    await this.write(200);
    const creations = INDEXES.map((name) => [
      "FT.CREATE",
      name,
      "ON",
      name,
      "PREFIX",
      "1",
      "d:",
      ...(name === "JSON" ? JSON_RULES : []),
      "SCHEMA",
      ...schemaOf(name === "JSON"),
    ]);
    expect(await this.send(creations)).toEqual(["OK", "OK"]);
    await this.write();
  }

  async write(count = 40): Promise<void> {
    await this.send(Array.from({ length: count }, () => randomWrite(this.#random)).flat());
  }

  async compare(count = 12): Promise<void> {
    for (const index of INDEXES) {
      await until("the backfill has ended", async () =>
        `${await this.send([["FT.INFO", index]])}`.includes(",indexing,0,"),
      );
      const questions = Array.from({ length: count }, () => randomQuestion(this.#random, index));
      let documents: Documents = [];
      let replies: ReplyValue[] = [];
      await until("no key goes during the queries", async () => {
        documents = await this.#scan(index);
        replies = await this.send(questions.map(({ command }) => command));
        return Bun.deepEquals(documents, await this.#scan(index));
      });
      for (const [at, { command, expected, shown }] of questions.entries()) {
        const reply = replies[at];
        expect(
          Array.isArray(reply) && shown ? shown(reply) : reply,
          `seed ${this.#seed}: ${JSON.stringify(command)}`,
        ).toEqual(expected(documents));
      }
    }
  }

  async #scan(index: IndexName): Promise<Documents> {
    const replies = await this.send(
      KEYS.map((key) => [index === "JSON" ? "JSON.GET" : "HGETALL", key]),
    );
    return replies
      .map(documentOf)
      .flatMap(
        (document, at): Documents => (document === undefined ? [] : [[KEYS[at]!, document]]),
      );
  }
}

/** The subject crashes once, in the middle. */
export async function compareSearches(subject: Subject, rounds: number): Promise<SearchModel> {
  const model = new SearchModel(subject);
  await model.begin();
  for (let round = 0; round < rounds; round++) {
    await model.write();
    if (round === rounds >> 1) await subject.crash();
    await model.compare();
  }
  return model;
}
