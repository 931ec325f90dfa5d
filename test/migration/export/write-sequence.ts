/** Writes that show whether a copy is of one moment: write n sets key n modulo KEYS to n, and they are sent in order. */
import { expect } from "bun:test";
import { askAll } from "../../support/dkv-cluster.ts";
import { askEach, RawConnection } from "../../support/raw-connection.ts";

const KEYS = 5000;
const BATCH = 100;
/** Long values keep flushes and merges going. */
const PADDING = " ".repeat(1000);

export class WriteSequence {
  /** The number of writes that have been answered. */
  answered = 0;
  #isStopping = false;
  readonly #running: Promise<void>;

  constructor(port: number) {
    this.#running = this.#write(port);
  }

  get hasAllKeys(): boolean {
    return this.answered >= KEYS;
  }

  async #write(port: number): Promise<void> {
    const connection = await RawConnection.open(port);
    while (!this.#isStopping) {
      const numbers = Array.from({ length: BATCH }, (_, at) => this.answered + at);
      const requests = numbers.map((n) => ["SET", `sequence:${n % KEYS}`, `${n}${PADDING}`]);
      expect(new Set(await askEach(connection, requests))).toEqual(new Set(["OK"]));
      this.answered += BATCH;
      await Bun.sleep(10);
    }
    connection.close();
  }

  stop(): Promise<void> {
    this.#isStopping = true;
    return this.#running;
  }
}

/** Fails unless the server has exactly the first n writes, for an n of at least `answered`. */
export async function expectOneMoment(port: number, answered: number): Promise<void> {
  const keys = Array.from({ length: KEYS }, (_, at) => `sequence:${at}`);
  const [values] = (await askAll(port, [["MGET", ...keys]])) as [string[]];
  const numbers = values.map((value) => Number.parseInt(value, 10)).sort((a, b) => a - b);
  expect(numbers).toEqual(keys.map((_, at) => numbers[0]! + at));
  expect(numbers.at(-1)! + 1).toBeGreaterThanOrEqual(answered);
}
