/**
 * Repeats a writer's last heartbeats within a long turn of the event loop, in which no timer runs. A wide write with its garbage
 * collections can last longer than cluster-writer-timeout, and the next writer would be no faster.
 *
 * The core is not asked, since a unit may be open. To a replica the copy is a message that the network has duplicated. It has the
 * old time, so it renews no lease.
 */
import type { Clock } from "../../base/clock.ts";
import type { Message } from "../replication/message.ts";
import type { Link } from "../transport/transport.ts";

const INTERVAL_MS = 150;
/** A writer whose turn takes longer falls silent, and is replaced. */
const BUSY_MS_MAX = 3000;

interface Heartbeat {
  readonly bytes: Uint8Array;
  readonly madeMs: number;
  sentMs: number;
}

export class BusyHeartbeats {
  readonly #clock: Pick<Clock, "monotonicMs">;
  readonly #last = new Map<string, Heartbeat>();

  constructor(clock: Pick<Clock, "monotonicMs">) {
    this.#clock = clock;
  }

  /** Called with each message without frames. */
  note(to: string, { type }: Message, bytes: Uint8Array): void {
    if (type === "lease-revoked") this.#last.delete(to);
    if (type !== "append") return;
    const nowMs = this.#clock.monotonicMs();
    this.#last.set(to, { bytes, madeMs: nowMs, sentMs: nowMs });
  }

  /** `willPause`: a long step follows, which then has the whole timeout. */
  repeat(channel: number, linkTo: (node: string) => Link | undefined, willPause: boolean): void {
    const nowMs = this.#clock.monotonicMs();
    for (const [to, heartbeat] of this.#last) {
      if (nowMs - heartbeat.madeMs > BUSY_MS_MAX) this.#last.delete(to);
      else if (willPause || nowMs - heartbeat.sentMs >= INTERVAL_MS) {
        const link = linkTo(to);
        heartbeat.sentMs = nowMs;
        link?.send(channel, [heartbeat.bytes]);
        link?.flush?.();
      }
    }
  }
}
