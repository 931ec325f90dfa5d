/**
 * Repeats a writer's last heartbeats within a long turn of the event loop, in which no timer runs. A wide write with its garbage
 * collections can last longer than cluster-writer-timeout, and the next writer would be no faster.
 *
 * The core is not asked, since a unit may be open. To a replica the copy is a message that the network has duplicated. It has the
 * old time, so it renews no lease. The replica then allows a longer silence (replication/suspicion.ts).
 */
import type { Clock } from "../../base/clock.ts";
import type { Message } from "../replication/message.ts";
import type { Link } from "../transport/transport.ts";
import { BUSY_MS_MAX } from "../transport/transport-limits.ts";

const INTERVAL_MS = 150;
/** Before a pause, so that a replica's timeout starts as late as possible. */
const PAUSE_INTERVAL_MS = 30;
/** A node that the core has left out of its heartbeats for so long is no peer any more. */
const LEFT_OUT_MS = 3000;

interface Heartbeat {
  readonly bytes: Uint8Array;
  readonly madeMs: number;
  sentMs: number;
  isRepeated: boolean;
}

export class BusyHeartbeats {
  readonly #clock: Pick<Clock, "monotonicMs">;
  readonly #last = new Map<string, Heartbeat>();
  #newestMs = 0;

  constructor(clock: Pick<Clock, "monotonicMs">) {
    this.#clock = clock;
  }

  /** Called with each message without frames. Returns true for a late heartbeat, which must not wait for the end of the turn. */
  note(to: string, { type }: Message, bytes: Uint8Array): boolean {
    if (type === "lease-revoked") this.#last.delete(to);
    if (type !== "append") return false;
    const nowMs = this.#clock.monotonicMs();
    const silentMs = nowMs - (this.#last.get(to)?.sentMs ?? nowMs);
    this.#last.set(to, { bytes, madeMs: nowMs, sentMs: nowMs, isRepeated: false });
    this.#newestMs = nowMs;
    return silentMs > INTERVAL_MS;
  }

  /** `willPause`: a silence may follow, so a first copy leaves at once. `renewedMs`: when the turn last showed that it is no endless loop. */
  repeat(
    channel: number,
    linkTo: (node: string) => Link | undefined,
    willPause: boolean,
    renewedMs = 0,
  ): void {
    const nowMs = this.#clock.monotonicMs();
    const intervalMs = willPause ? PAUSE_INTERVAL_MS : INTERVAL_MS;
    for (const [to, heartbeat] of this.#last) {
      const isLeftOut = this.#newestMs - heartbeat.madeMs > LEFT_OUT_MS;
      if (isLeftOut || nowMs - Math.max(heartbeat.madeMs, renewedMs) > BUSY_MS_MAX)
        this.#last.delete(to);
      else if ((willPause && !heartbeat.isRepeated) || nowMs - heartbeat.sentMs >= intervalMs) {
        const link = linkTo(to);
        heartbeat.sentMs = nowMs;
        heartbeat.isRepeated = true;
        link?.send(channel, [heartbeat.bytes]);
        link?.flush?.();
      }
    }
  }
}
