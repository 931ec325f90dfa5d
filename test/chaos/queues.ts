/** Producers and consumers of job queues and streams, through every node. Consumers wait without a timeout, so a lost wake-up shows. */
import { until } from "../support/dkv-cluster.ts";
import { JobQueue } from "../support/job-queue.ts";
import { RawConnection } from "../support/raw-connection.ts";
import { exchange, isError, naming, outcomeOf } from "./counters.ts";
import { StreamGroup } from "./stream-group.ts";

const PAUSE_MS = 50;

export class Queues {
  readonly #queues: JobQueue[] = [];
  readonly #streams: StreamGroup[] = [];
  readonly #producers: Promise<void>[] = [];
  readonly #connections = new Set<RawConnection>();
  #produces = true;
  #consumes = true;

  /** Each queue gets a producer at one node, and consumers at the next two. */
  constructor(tags: readonly string[], ports: readonly number[]) {
    for (const [index, tag] of tags.entries()) {
      const queue = new JobQueue(tag);
      const portAt = (offset: number) => ports[(index + offset) % ports.length]!;
      this.#queues.push(queue);
      this.#addStream(new StreamGroup(tag), portAt);
      this.#producers.push(
        this.#repeat(
          portAt(0),
          () => this.#produces,
          (link) => produce(queue, link),
        ),
      );
      for (const offset of [1, 2])
        void this.#repeat(
          portAt(offset),
          () => this.#consumes,
          (link) => consume(queue, link),
        );
    }
  }

  #addStream(stream: StreamGroup, portAt: (offset: number) => number): void {
    this.#streams.push(stream);
    const add = (link: RawConnection) => stream.produce(link).then(() => Bun.sleep(PAUSE_MS));
    this.#producers.push(this.#repeat(portAt(0), () => this.#produces, add));
    for (const offset of [1, 2]) {
      const take = async (link: RawConnection) => {
        if (!(await stream.consume(link, `consumer-${offset}`))) await Bun.sleep(PAUSE_MS);
      };
      void this.#repeat(portAt(offset), () => this.#consumes, take);
    }
  }

  get acknowledgedEntries(): number {
    return this.#streams.reduce((sum, stream) => sum + stream.acknowledged.size, 0);
  }

  get delivered(): number {
    return this.#queues.reduce((sum, queue) => sum + queue.delivered.length, 0);
  }

  /** Ends the producers, waits until all jobs are taken, and returns the faults that the node at `port` shows. */
  async audit(port: number): Promise<string[]> {
    this.#produces = false;
    await Promise.all(this.#producers);
    const connection = await this.#open(port);
    const faults: string[] = [];
    for (const queue of this.#queues) {
      await until(`consumers take all jobs of ${queue.tag}`, async () => {
        const reply = (await exchange(connection, queue.audit)).at(-1)!;
        if (!Array.isArray(reply) || reply[0].length > 0) return false;
        faults.push(...queue.faultsOf(reply));
        return true;
      });
    }
    for (const stream of this.#streams)
      await until(`consumers get all entries of ${stream.key}`, async () => {
        const found = await stream.audit(connection);
        faults.push(...(found ?? []));
        return found !== undefined;
      });
    return faults;
  }

  stop(): void {
    this.#produces = this.#consumes = false;
    for (const connection of this.#connections) connection.close();
  }

  async #open(port: number): Promise<RawConnection> {
    const connection = await RawConnection.open(port);
    this.#connections.add(connection);
    await exchange(connection, [naming]);
    return connection;
  }

  async #repeat(
    port: number,
    goesOn: () => boolean,
    step: (connection: RawConnection) => Promise<void>,
  ): Promise<void> {
    while (goesOn()) {
      let connection: RawConnection | undefined;
      try {
        connection = await this.#open(port);
        while (goesOn()) await step(connection);
      } catch {
        await Bun.sleep(PAUSE_MS);
      }
      connection?.close();
    }
  }
}

async function produce(queue: JobQueue, connection: RawConnection): Promise<void> {
  await queue.add(async (commands) => {
    const outcome = outcomeOf((await exchange(connection, commands)).at(-1)!);
    return outcome === "nil" ? "refused" : outcome;
  });
  await Bun.sleep(PAUSE_MS);
}

async function consume(queue: JobQueue, connection: RawConnection): Promise<void> {
  queue.unknownTakes++;
  const reply = (await exchange(connection, [queue.take(0)]))[0]!;
  if (outcomeOf(reply) !== "unknown") queue.unknownTakes--;
  if (isError(reply)) await Bun.sleep(PAUSE_MS);
  else queue.delivered.push(`${reply}`);
}
