/**
 * One client of a library, with its own counters. Every write is an INCR, so each reply shows whether an earlier write is lost, and
 * each read whether it is stale.
 */
import { SLOT_COUNT, type SlotHash, slotOf } from "../../../src/base/slots/slot.ts";
import type { Driver } from "./drivers.ts";

const isInFirstSet = (tag: string, hash: SlotHash) =>
  slotOf(Buffer.from(tag), 0, tag.length, hash) < SLOT_COUNT / 2;
/** Hash tags, by the set at which a library looks for them and the set that has them with crc32. */
const TAGS = [
  ...Map.groupBy(
    Array.from({ length: 200 }, (_, at) => `tag${at}`),
    (tag) => `${isInFirstSet(tag, "crc16")} ${isInFirstSet(tag, "crc32")}`,
  ).values(),
];
const MESSAGE_ATTEMPTS = 50;
const MESSAGE_PAUSE_MS = 100;

export class LibraryClient {
  readonly name: string;
  readonly isTuned: boolean;
  readonly faults = new Set<string>();
  /** False once a node has been killed: a library may then repeat a write. */
  isExact = true;
  readonly #driver: Driver;
  readonly #words: readonly string[];
  /** The highest value that was seen of each counter. */
  readonly #seen = new Map<string, number>();

  /** `way` is single, gateway, sentinel or cluster. */
  constructor(driver: Driver, library: string, way: string, isTuned: boolean) {
    this.#driver = driver;
    this.#words = [library, way, isTuned ? "tuned" : "defaults"];
    this.name = this.#words.join("/");
    this.isTuned = isTuned;
  }

  async open(ports: readonly number[]): Promise<void> {
    await this.#call("open", ...this.#words, ...ports.map(String));
  }

  /** Uses all replica sets in each way, on other slots for each `round`. Rejects with the library's first error. */
  async work(round = 0): Promise<void> {
    const keysOf = (kind: number) => TAGS.map((tags) => `${this.name}:{${tags[3 * round + kind]}}`);
    const singles = keysOf(0).map((key) =>
      this.#increment("increment", [key]).then(() => this.#read(key)),
    );
    await Promise.allSettled(singles);
    await Promise.all(singles);
    await this.#increment("pipeline", keysOf(1));
    for (const key of keysOf(2)) await this.#increment("transaction", [key, `${key}:2`]);
    const found = new Set(await this.#call("scan", `${this.name}:*`));
    const missed = [...this.#seen.keys()].filter((key) => !found.has(key));
    if (missed.length > 0) throw new Error(`scan: ${missed.length} keys are missing`);
  }

  /** Some libraries do not tell when a subscription has begun, so the message is repeated. */
  async exchangeMessage(): Promise<void> {
    await this.#call("subscribe", this.name);
    for (let attempt = 0; attempt < MESSAGE_ATTEMPTS; attempt++) {
      await this.#call("publish", this.name, "hello");
      await Bun.sleep(MESSAGE_PAUSE_MS);
      if ((await this.#call("received", this.name))[0] === "hello") return;
    }
    throw new Error("no message arrives");
  }

  /** Checks all counters without the library, which may not work again yet. */
  async audit(read: (keys: string[]) => Promise<unknown[]>): Promise<void> {
    const seen = [...this.#seen];
    const values = await read(seen.map(([key]) => key));
    for (const [at, [key, least]] of seen.entries())
      if (!(Number(values[at]) >= least) || (this.isExact && Number(values[at]) > least))
        this.faults.add(`${key} ends as ${values[at]} instead of ${least}`);
  }

  #call(verb: string, ...words: string[]): Promise<string[]> {
    return this.#driver.call(this.name, verb, ...words).catch((cause: Error) => {
      throw new Error(`${verb}: ${cause.message}`, { cause });
    });
  }

  async #increment(verb: string, keys: readonly string[]): Promise<void> {
    const values = (await this.#call(verb, ...keys)).map(Number);
    if (values.length !== keys.length || values.some(Number.isNaN))
      throw new Error(`${verb}: the replies are [${values}]`);
    for (const [at, key] of keys.entries()) this.#see(verb, key, values[at]!, 1);
  }

  async #read(key: string): Promise<void> {
    this.#see("get", key, Number((await this.#call("get", key))[0]) || 0, 0);
  }

  #see(verb: string, key: string, value: number, step: number): void {
    const least = (this.#seen.get(key) ?? 0) + step;
    if (value < least || (this.isExact && value > least))
      this.faults.add(`${verb}: ${key} is ${value} instead of ${least}`);
    this.#seen.set(key, Math.max(value, least));
  }
}
