/** A load that remembers each answer: new keys and deletions, through all nodes. The nodes have to forward. */
import { expect } from "bun:test";
import { askAll, type ClusterProcess, until } from "./dkv-cluster.ts";
import { askValue, RawConnection } from "./raw-connection.ts";

const PAUSE_MS = 60;
/** The pause while a test waits for writes. At this rate the load takes more than a core. */
const SHORT_PAUSE_MS = 5;
const RETRY_MS = 100;
const DELETE_EVERY = 4;
const READ_BATCH = 500;

export class AnsweredWrites {
  /** Sent first on each connection. */
  readonly #greeting: readonly (readonly string[])[];
  /** By key: true if its SET was answered, false if its DEL was. A key whose last command got no answer is not here. */
  readonly #exists = new Map<string, boolean>();
  #keys = 0;
  #workers: Promise<void>[] = [];
  #isRunning = false;
  #pauseMs = PAUSE_MS;

  constructor(greeting: readonly (readonly string[])[] = []) {
    this.#greeting = greeting;
  }

  get count(): number {
    return this.#exists.size;
  }

  start(nodes: readonly Pick<ClusterProcess, "port">[]): void {
    this.#isRunning = true;
    this.#workers = nodes.map(({ port }) => this.#work(port));
  }

  async stop(): Promise<void> {
    this.#isRunning = false;
    await Promise.all(this.#workers);
  }

  /** Waits for the answers to `count` more keys. */
  async untilMore(count: number): Promise<void> {
    const goal = this.count + count;
    this.#pauseMs = SHORT_PAUSE_MS;
    await until(`${count} more writes are answered`, async () => this.count >= goal);
    this.#pauseMs = PAUSE_MS;
  }

  /** Expects every answered write at `node`. REQUIRES: the load has stopped. */
  async expectAll({ port }: Pick<ClusterProcess, "port">): Promise<void> {
    const entries = [...this.#exists];
    for (let at = 0; at < entries.length; at += READ_BATCH) {
      const batch = entries.slice(at, at + READ_BATCH);
      const commands = [...this.#greeting, ...batch.map(([key]) => ["GET", key])];
      let values: unknown[] = [];
      const isAnswer = (value: unknown) => !`${value}`.startsWith("-");
      await until(
        "all keys are read",
        async () => {
          values = (await askAll(port, commands)).slice(this.#greeting.length);
          return values.length === batch.length && values.every(isAnswer);
        },
        () => `${values.find((value) => !isAnswer(value))}`,
      );
      expect(batch.filter(([key, exists], at) => values[at] !== (exists ? key : null))).toEqual([]);
    }
  }

  async #work(port: number): Promise<void> {
    const written: string[] = [];
    while (this.#isRunning) {
      const connection = await RawConnection.open(port).catch(() => undefined);
      // A node that is killed ends the connection.
      if (connection !== undefined) await this.#write(connection, written).catch(() => undefined);
      connection?.close();
      await Bun.sleep(RETRY_MS);
    }
  }

  /** Writes until a command fails. */
  async #write(connection: RawConnection, written: string[]): Promise<void> {
    for (const words of this.#greeting) await askValue(connection, ...words);
    for (; this.#isRunning; await Bun.sleep(this.#pauseMs)) {
      const key = `key:${this.#keys++}`;
      if ((await askValue(connection, "SET", key, key)) !== "OK") return;
      this.#exists.set(key, true);
      if (written.push(key) < DELETE_EVERY) continue;
      const deleted = written.splice(0)[0]!;
      this.#exists.delete(deleted);
      if (typeof (await askValue(connection, "DEL", deleted)) !== "number") return;
      this.#exists.set(deleted, false);
    }
  }
}
