/**
 * Counters that clients raise by WATCH, GET, MULTI, SET, EXEC, as applications do that read, think and write. Each client
 * asks one node, so most of them watch keys of other nodes.
 *
 *     WATCH a{t} [WATCH b{t}] ─► GET … ─► some time ─► MULTI, SET …, EXEC ─┬─ done: counts, it must not be lost
 *                                                                          ├─ nil, an error: it must not have been done
 *                                                                          └─ unknown: either
 */
import { SimRandom } from "../sim/random.ts";
import { askEach, RawConnection, type ReplyValue } from "../support/raw-connection.ts";

const THINK_MS_MAX = 30;
const RETRY_MS = 50;

type Command = readonly string[];

/** What clients were told of one counter. */
interface Tally {
  done: number;
  unknown: number;
}

/** A counter whose value is none that the replies allow. */
export interface WrongCounter extends Tally {
  readonly key: string;
  readonly value: number;
}

export class Counters {
  readonly #seed: number;
  readonly #tags: readonly string[];
  readonly #tallies = new Map<string, Tally>();
  /** By outcome of EXEC. */
  readonly outcomes = { done: 0, nil: 0, refused: 0, unknown: 0 };
  readonly #clients: Promise<void>[] = [];
  #isOver = false;

  constructor(seed: number, tags: readonly string[]) {
    this.#seed = seed;
    this.#tags = tags;
    for (const tag of tags)
      for (const key of keysOf(tag)) this.#tallies.set(key, { done: 0, unknown: 0 });
  }

  /** One more client, of the node at `port`: each fourth one is READONLY, each third one watches two keys. */
  addClient(port: number): void {
    const index = this.#clients.length;
    this.#clients.push(this.#run(port, index, new SimRandom(this.#seed + index)));
  }

  /** Resolves once every client has ended. */
  async stop(): Promise<void> {
    this.#isOver = true;
    await Promise.all(this.#clients);
  }

  /** Counters that have lost an update, or have one too many, as the node at `port` shows them. */
  async wrong(port: number): Promise<WrongCounter[]> {
    const connection = await RawConnection.open(port);
    const keys = [...this.#tallies.keys()];
    const replies = await exchange(connection, [naming, ...keys.map((key) => ["GET", key])]);
    connection.close();
    return keys.flatMap((key, index) => {
      const tally = this.#tallies.get(key)!;
      const value = Number(replies[index + 1] ?? 0);
      const isRight = value >= tally.done && value <= tally.done + tally.unknown;
      return isRight ? [] : [{ key, value, ...tally }];
    });
  }

  async #run(port: number, index: number, random: SimRandom): Promise<void> {
    const greeting = index % 4 === 0 ? [naming, ["READONLY"]] : [naming];
    let connection: RawConnection | undefined;
    while (!this.#isOver) {
      try {
        if (connection === undefined) {
          connection = await RawConnection.open(port);
          await exchange(connection, greeting);
        }
        await this.#raise(connection, keysOf(random.pick(this.#tags)), index % 3 === 0, random);
      } catch {
        connection?.close();
        connection = undefined;
        await Bun.sleep(RETRY_MS);
      }
    }
    connection?.close();
  }

  /** Raises the first key, or both. Throws if the connection ends. */
  async #raise(
    connection: RawConnection,
    all: readonly string[],
    isDouble: boolean,
    random: SimRandom,
  ): Promise<void> {
    const keys = isDouble ? all : all.slice(0, 1);
    const values: number[] = [];
    for (const key of keys) {
      const [watched, value] = await exchange(connection, [
        ["WATCH", key],
        ["GET", key],
      ]);
      if (watched !== "OK" || isError(value!)) {
        await exchange(connection, [["UNWATCH"]]);
        return;
      }
      values.push(Number(value ?? 0));
      await Bun.sleep(random.below(THINK_MS_MAX));
    }
    const writes = keys.map((key, at) => ["SET", key, `${values[at]! + 1}`]);
    const requests = [["MULTI"], ...writes, ["EXEC"]];
    // Until the reply is there it may have been done.
    this.#count(keys, "unknown", 1);
    const outcome = outcomeOf((await exchange(connection, requests)).at(-1)!);
    this.outcomes[outcome]++;
    if (outcome === "unknown") return;
    this.#count(keys, "unknown", -1);
    if (outcome === "done") this.#count(keys, "done", 1);
  }

  #count(keys: readonly string[], what: keyof Tally, by: number): void {
    for (const key of keys) this.#tallies.get(key)![what] += by;
  }
}

/** Clients that say which library they are have their commands forwarded. */
export const naming: Command = ["CLIENT", "SETINFO", "LIB-NAME", "counters"];

function keysOf(tag: string): string[] {
  return [`a{${tag}}`, `b{${tag}}`];
}

export function isError(reply: ReplyValue): boolean {
  return typeof reply === "string" && reply.startsWith("-");
}

export function outcomeOf(reply: ReplyValue): keyof Counters["outcomes"] {
  if (reply === null) return "nil";
  if (Array.isArray(reply)) return "done";
  return String(reply).startsWith("-UNKNOWN") ? "unknown" : "refused";
}

/** Sends commands in one piece. Throws if the connection ends before all are answered. */
export async function exchange(
  connection: RawConnection,
  commands: readonly Command[],
): Promise<ReplyValue[]> {
  const replies = await askEach(connection, commands);
  if (replies.at(-1) === "(closed)") throw new Error("the connection has ended");
  return replies;
}
