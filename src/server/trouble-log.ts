/** Logs when the store begins to refuse writes or the log's clock is far ahead, and when that is over. */
import type { Logger } from "../base/logger.ts";
import type { ServerContext } from "../execution/handler.ts";

/** Smaller differences are normal between the clocks of several machines. */
const AHEAD_MS_MIN = 60_000;

export class TroubleLog {
  readonly #logger: Logger;
  #refusal: string | undefined = undefined;
  #isAhead = false;

  constructor(logger: Logger) {
    this.#logger = logger;
  }

  /** Called once a second. */
  check({ store, clock }: ServerContext): void {
    this.#checkRefusal(store.housekeeping.refusal);
    this.#checkTime(store.pipeline.time.nowMs() - clock.wallMs());
  }

  #checkRefusal(refusal: string | undefined): void {
    if (refusal === this.#refusal) return;
    this.#refusal = refusal;
    if (refusal === undefined) this.#logger.info({}, "writes are taken again");
    else this.#logger.warn({}, refusal);
  }

  #checkTime(aheadMs: number): void {
    const isAhead = aheadMs >= AHEAD_MS_MIN;
    if (isAhead === this.#isAhead) return;
    this.#isAhead = isAhead;
    if (isAhead)
      this.#logger.warn(
        { aheadMs },
        "the log's time is ahead of the system's, since a clock was once ahead. Until the system's time has caught up, the log's runs at half speed, and keys may expire late",
      );
    else this.#logger.info({}, "the system's time has caught up with the log's");
  }
}
