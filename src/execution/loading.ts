/**
 * The state of a server while a copy of Redis's data is loaded into its store. Clients get `-LOADING` for the commands that
 * Redis refuses then, so they never see a part of the data. The loader's own commands run as SYSTEM_USER, and pass.
 */
import type { Clock } from "../base/clock.ts";
import { TimeLeft } from "../base/text/time-left.ts";
import { SYSTEM_USER } from "./access/user.ts";
import type { Client } from "./client.ts";
import { type CommandSpec, FLAG_LOADING } from "./table/command-table.ts";

/** Redis's text, which some clients compare. */
export const LOADING_ERROR = "LOADING Redis is loading the dataset in memory";

export class Loading {
  readonly #clock: Clock;
  readonly #timeLeft: TimeLeft;
  /** On the wall clock. */
  readonly startedMs: number;
  readonly totalBytes: number;
  loadedBytes = 0;
  /** Undefined while the pace is not known. */
  secondsLeft: number | undefined = undefined;

  constructor(clock: Clock, totalBytes: number) {
    this.#clock = clock;
    this.#timeLeft = new TimeLeft(clock.monotonicMs());
    this.startedMs = clock.wallMs();
    this.totalBytes = totalBytes;
  }

  advanceTo(loadedBytes: number): void {
    const nowMs = this.#clock.monotonicMs();
    this.loadedBytes = loadedBytes;
    this.secondsLeft = this.#timeLeft.secondsAt(nowMs, loadedBytes, this.totalBytes);
  }

  get percent(): number {
    return (100 * this.loadedBytes) / Math.max(1, this.totalBytes);
  }

  /** Returns the error for a command that may not run now. */
  refusalOf(client: Client, spec: CommandSpec): string | undefined {
    if (client.user === SYSTEM_USER || spec.isOfCluster) return undefined;
    const specs = spec.name === "exec" ? (client.transaction?.specs ?? []) : [spec];
    return specs.every((each) => each.has(FLAG_LOADING)) ? undefined : LOADING_ERROR;
  }
}
