/**
 * Load for publish and subscribe. All replies and messages have known lengths, so connections only count bytes. A measurement
 * ends when the last subscriber has got the last message.
 */
import { encodeCommand } from "../client.ts";
import { Violation } from "../harness.ts";
import type { LoadResult } from "../load/redis-benchmark.ts";

export const PAYLOAD_BYTES = 64;
const PAYLOAD = "x".repeat(PAYLOAD_BYTES);
const CHANNEL = "room:0:talk";
/** Publishers wait while the last subscriber is behind by more bytes than this. */
const BEHIND_BYTES_MAX = 1 << 20;

export interface ChannelShape {
  /** Subscribers of the channel; 0: the connections subscribe and unsubscribe instead of publishing. */
  readonly subscribers: number;
  /** Number of patterns that no message matches. */
  readonly patterns: number;
  readonly connections: number;
  readonly pipeline: number;
}

class CountingConnection {
  #socket!: Bun.Socket;
  #received = 0;
  #wait: (PromiseWithResolvers<void> & { readonly bytes: number }) | undefined;

  async open(port: number): Promise<this> {
    this.#socket = await Bun.connect({
      hostname: "127.0.0.1",
      port,
      socket: {
        data: (_, chunk) => this.#onData(chunk.length),
        close: () => this.#wait?.reject(new Violation("the server has closed a connection")),
      },
    });
    return this;
  }

  /** Bytes since the last exchange. */
  get received(): number {
    return this.#received;
  }

  /** REQUIRES: the system takes `requests` in one write. */
  async exchange(requests: Buffer, replyBytes: number): Promise<void> {
    this.#socket.write(requests);
    await this.take(replyBytes);
  }

  /** Waits for exactly so many bytes. */
  async take(bytes: number): Promise<void> {
    if (this.#received < bytes) {
      this.#wait = { ...Promise.withResolvers<void>(), bytes };
      await this.#wait.promise;
    }
    if (this.#received !== bytes)
      throw new Violation(`${this.#received} bytes came instead of ${bytes}`);
    this.#received = 0;
  }

  close(): void {
    this.#socket.terminate();
  }

  #onData(bytes: number): void {
    this.#received += bytes;
    if (this.#wait !== undefined && this.#received >= this.#wait.bytes) this.#wait.resolve();
  }
}

/** Requests that are sent together, and the length of their replies. */
type Batch = readonly [requests: Buffer, replyBytes: number];

/** A confirmation is its request with a count behind it. */
function confirmed(
  command: string,
  names: readonly string[],
  countOf: (index: number) => number,
): Batch {
  const requests = Buffer.concat(names.map((name) => encodeCommand([command, name])));
  return [
    requests,
    names.reduce((sum, _, index) => sum + `:${countOf(index)}\r\n`.length, requests.length),
  ];
}

export class ChannelLoad {
  readonly #shape: ChannelShape;
  readonly #all: CountingConnection[] = [];
  #senders: CountingConnection[] = [];
  #subscribers: CountingConnection[] = [];

  constructor(shape: ChannelShape) {
    this.#shape = shape;
  }

  async connect(port: number): Promise<void> {
    const open = async (count: number) => {
      for (let i = 0; i < count; i++) this.#all.push(await new CountingConnection().open(port));
      return this.#all.slice(this.#all.length - count);
    };
    this.#senders = await open(this.#shape.connections);
    this.#subscribers = await open(this.#shape.subscribers);
    const subscription = confirmed("subscribe", [CHANNEL], () => 1);
    await Promise.all(this.#subscribers.map((each) => each.exchange(...subscription)));
    const [idle] = await open(1);
    for (let n = 1; n <= this.#shape.patterns; n++)
      await idle!.exchange(...confirmed("psubscribe", [`room:${n}:*`], () => n));
  }

  async run(seconds: number): Promise<LoadResult> {
    const messageBytes = encodeCommand(["message", CHANNEL, PAYLOAD]).length;
    const last = this.#subscribers.at(-1);
    const cycles = this.#senders.map((_, index) => this.#batchesOf(index));
    const startMs = performance.now();
    const latencies: number[] = [];
    const operations = () => latencies.length * this.#shape.pipeline;
    const send = async (sender: CountingConnection, index: number): Promise<void> => {
      do {
        for (const batch of cycles[index]!) {
          const sentMs = performance.now();
          await sender.exchange(...batch);
          latencies.push(performance.now() - sentMs);
        }
        while (last !== undefined && operations() * messageBytes - last.received > BEHIND_BYTES_MAX)
          await new Promise((resolve) => setImmediate(resolve));
      } while (performance.now() < startMs + seconds * 1000);
    };
    await Promise.all(this.#senders.map(send));
    await Promise.all(this.#subscribers.map((each) => each.take(operations() * messageBytes)));
    const elapsedMs = performance.now() - startMs;
    latencies.sort((a, b) => a - b);
    return {
      operations: operations(),
      seconds: elapsedMs / 1000,
      p50Ms: latencies[latencies.length >> 1]!,
      p99Ms: latencies[Math.floor(latencies.length * 0.99)]!,
    };
  }

  /** Ends the subscriptions before the connections, so that the next load finds none. */
  async close(): Promise<void> {
    const reset = encodeCommand(["reset"]);
    await Promise.all(this.#all.map((each) => each.exchange(reset, "+RESET\r\n".length)));
    for (const connection of this.#all) connection.close();
  }

  #batchesOf(sender: number): Batch[] {
    const { subscribers, pipeline } = this.#shape;
    const names = Array.from({ length: pipeline }, (_, index) => `user:${sender}:${index}`);
    if (subscribers === 0)
      return [
        confirmed("subscribe", names, (index) => index + 1),
        confirmed("unsubscribe", names, (index) => pipeline - index - 1),
      ];
    const request = encodeCommand(["publish", CHANNEL, PAYLOAD]);
    return [[Buffer.concat(names.map(() => request)), pipeline * `:${subscribers}\r\n`.length]];
  }
}
