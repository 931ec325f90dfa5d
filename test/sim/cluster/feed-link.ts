/**
 * The connection of production's Feed to a simulated node. It ends when nothing has come for some time.
 *
 * Now and then a batch is late: the feed sees its connection end and sends the batch again, and the first copy still arrives.
 */
import type { ByteConnection } from "../../../src/migration/psync/byte-connection.ts";
import { Wakeup } from "../../../src/migration/psync/wakeup.ts";
import type { Connection } from "../connection.ts";
import type { Life } from "../process.ts";
import { type Answer, CLIENT_PORT } from "./cluster-protocol.ts";

const SILENCE_MS = [300, 10_000] as const;
const LATE_SHARE = 0.03;
const LATE_MS = 200;

export class FeedLink implements ByteConnection {
  readonly #life: Life;
  readonly #connection: Connection;
  readonly #silenceMs: number;
  readonly #changed = new Wakeup();
  readonly #drained = new Wakeup();
  readonly #received: Buffer[] = [];
  #hasSent = false;
  #hasEnded = false;

  private constructor(life: Life, server: string) {
    this.#life = life;
    this.#silenceMs = life.random.magnitude(...SILENCE_MS);
    this.#connection = life.network.connect(life, server, CLIENT_PORT);
    this.#connection.handlers = {
      onOpen: () => this.#changed.wake(),
      onMessage: (message) => {
        this.#received.push((message as Answer).bytes);
        this.#changed.wake();
      },
      onDrain: () => this.#drained.wake(),
      onClose: () => this.close(),
    };
  }

  /** If the node cannot be reached, the link has ended. */
  static async open(life: Life, server: string): Promise<FeedLink> {
    const link = new FeedLink(life, server);
    await link.#changed.waitAtMost(life.clock, link.#silenceMs);
    if (!link.#connection.isOpen) link.close();
    return link;
  }

  async send(bytes: Buffer): Promise<boolean> {
    const { random, clock } = this.#life;
    const connection = this.#connection;
    if (this.#hasSent && !this.#hasEnded && random.chance(LATE_SHARE)) {
      this.#end();
      clock.after(random.exponential(LATE_MS), () => {
        connection.send(bytes, bytes.length);
        clock.after(this.#silenceMs, () => connection.abort());
      });
    }
    this.#hasSent = true;
    while (!this.#hasEnded && !connection.send(bytes, bytes.length)) await this.#drained.wait();
    return !this.#hasEnded;
  }

  async read(): Promise<Buffer | undefined> {
    if (this.#received.length === 0 && !this.#hasEnded)
      await this.#changed.waitAtMost(this.#life.clock, this.#silenceMs);
    if (this.#received.length === 0) this.close();
    return this.#hasEnded ? undefined : this.#received.shift();
  }

  close(): void {
    if (!this.#hasEnded) this.#connection.abort();
    this.#end();
  }

  #end(): void {
    this.#hasEnded = true;
    this.#drained.wake();
    this.#changed.wake();
  }
}
