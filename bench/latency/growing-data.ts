/**
 * A data set that only grows, written through ioredis. Key and value of a write follow from its number, so one byte a write is
 * enough to check it later. Consecutive writes form a batch, which has one type and is read by one command.
 */

import type { Redis } from "ioredis";
import { textAt } from "./requests.ts";

export const VALUE_BYTES = 1000;
const BATCH_WRITES = 16;
const READERS = 32;

interface BatchType {
  write(client: Redis, key: string, at: number, value: string): Promise<unknown>;
  read(client: Redis, key: string): Promise<unknown[]>;
}

const PLACES = Array.from({ length: BATCH_WRITES }, (_, at) => at);

const STRINGS: BatchType = {
  write: (client, key, at, value) => client.set(`${key}:${at}`, value),
  read: (client, key) => client.mget(PLACES.map((at) => `${key}:${at}`)),
};

const COLLECTIONS: BatchType[] = [
  {
    write: (client, key, at, value) => client.hset(key, at, value),
    read: (client, key) => client.hvals(key),
  },
  {
    write: (client, key, _at, value) => client.rpush(key, value),
    read: (client, key) => client.lrange(key, 0, -1),
  },
  {
    write: (client, key, _at, value) => client.sadd(key, value),
    read: (client, key) => client.smembers(key),
  },
  {
    write: (client, key, at, value) => client.zadd(key, at, value),
    read: (client, key) => client.zrangebyscore(key, 0, BATCH_WRITES),
  },
  {
    write: (client, key, _at, value) => client.xadd(key, "*", "value", value),
    read: async (client, key) => (await client.xrange(key, "-", "+")).map(([, pair]) => pair[1]),
  },
];

const TYPES = COLLECTIONS.flatMap((collection) => [STRINGS, collection]);
const typeOf = (batch: number) => TYPES[batch % TYPES.length]!;
const valueAt = (write: number) => `${write}:`.padEnd(12) + textAt(write, VALUE_BYTES - 12);

export class GrowingData {
  sent = 0;
  acknowledged = 0;
  readonly #isAcknowledged: Uint8Array;

  constructor(writesMax: number) {
    this.#isAcknowledged = new Uint8Array(writesMax);
  }

  get batches(): number {
    return Math.ceil(this.sent / BATCH_WRITES);
  }

  async write(client: Redis): Promise<void> {
    const write = this.sent++;
    if (write >= this.#isAcknowledged.length) throw new Error("more writes than planned");
    const batch = Math.floor(write / BATCH_WRITES);
    await typeOf(batch).write(client, `batch:${batch}`, write % BATCH_WRITES, valueAt(write));
    this.#isAcknowledged[write] = 1;
    this.acknowledged++;
  }

  /** Returns how many of the batch's writes were acknowledged before the call and are missing or changed. */
  async countLostIn(client: Redis, batch: number): Promise<number> {
    const writes = PLACES.map((at) => batch * BATCH_WRITES + at);
    const expected = writes.filter((write) => this.#isAcknowledged[write] === 1);
    const values = await typeOf(batch).read(client, `batch:${batch}`);
    return expected.filter((write) => !values.includes(valueAt(write))).length;
  }

  async countLost(
    clients: readonly Redis[],
    onProgress?: (share: number) => void,
  ): Promise<number> {
    let next = 0;
    let lost = 0;
    const read = async (client: Redis) => {
      while (next < this.batches) {
        if (next % 1000 === 0) onProgress?.(next / this.batches);
        const missing = await this.countLostIn(client, next++);
        lost += missing;
      }
    };
    await Promise.all(
      Array.from({ length: READERS }, (_, at) => read(clients[at % clients.length]!)),
    );
    return lost;
  }
}
