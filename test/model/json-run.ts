/** Sends the commands of JSON models to a server, and compares the replies. DKV_MODEL_SEED: the seed. */
import { expect } from "bun:test";
import { SimRandom } from "../sim/random.ts";
import { askEach, RawConnection } from "../support/raw-connection.ts";
import { type Exchange, JsonModel } from "./json-model.ts";
import type { Subject } from "./subject.ts";

const SEED = Number(process.env["DKV_MODEL_SEED"] ?? 1);
const DOCUMENT_BYTES = [300, 3000, 3000, 5000, 20_000, 20_000, 60_000, 400_000];
const ROUNDS_PER_KILL = 50;

/** Gives strings one character per byte, as the connection has them. */
function asBytes<T>(value: T): T {
  if (Array.isArray(value)) return value.map(asBytes) as T;
  return typeof value === "string" ? (Buffer.from(value).toString("latin1") as T) : value;
}

const wholeOf = ({ key, text }: JsonModel): Exchange[] => [
  { words: ["JSON.GET", key], reply: text },
  { words: ["JSON.DEBUG", "MEMORY", key], reply: Buffer.byteLength(text ?? "") },
];

const inTransaction = (exchanges: readonly Exchange[]): Exchange[] => [
  { words: ["MULTI"], reply: "OK" },
  ...exchanges.map(({ words }) => ({ words, reply: "QUEUED" })),
  { words: ["EXEC"], reply: exchanges.map(({ reply }) => reply) },
];

/** Kills the subject after each ROUNDS_PER_KILL rounds. */
export async function compareDocuments(subject: Subject, rounds: number): Promise<void> {
  const random = new SimRandom(SEED);
  const models = DOCUMENT_BYTES.map((bytes, at) => new JsonModel(`doc${at}`, random, bytes));
  let connection = await RawConnection.open(subject.port);
  for (let round = 1; round <= rounds; round++) {
    const model = random.pick(models);
    const changes = Array.from({ length: 1 + random.below(30) }, () => model.next());
    const exchanges = [
      ...(random.chance(0.2) ? inTransaction(changes) : changes),
      ...wholeOf(model),
    ];
    if (model.text !== null && random.chance(0.1))
      exchanges.push(
        { words: ["RENAME", model.key, "away"], reply: "OK" },
        { words: ["RENAME", "away", model.key], reply: "OK" },
      );
    if (round % ROUNDS_PER_KILL === 0) {
      await subject.crash();
      connection = await RawConnection.open(subject.port);
      exchanges.push(...models.flatMap(wholeOf));
    }
    const replies: unknown[] = await askEach(
      connection,
      exchanges.map(({ words }) => asBytes(words)),
    );
    for (const [at, { words, reply }] of exchanges.entries())
      expect(replies[at], `seed ${SEED}, round ${round}: ${words.join(" ").slice(0, 200)}`).toEqual(
        asBytes(reply),
      );
  }
  connection.close();
}
