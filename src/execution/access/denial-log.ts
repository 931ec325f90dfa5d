/** The entries of ACL LOG. They have names of keys, so they stay in memory, and out of the log file. */
import type { Clock } from "../../base/clock.ts";
import type { Config } from "../../config/config.ts";
import type { Request } from "../../resp/request.ts";
import type { Client } from "../client.ts";
import type { Statistics } from "../statistics/statistics.ts";
import type { Denial } from "./user.ts";

/** Longer names are cut: a client that is not authenticated chooses them, too. */
const NAME_BYTES_MAX = 1024;
/** A refusal counts for an equal entry among the newest ones, if that is recent. */
const GROUPED_ENTRIES = 10;
const GROUPED_MS = 60_000;

export interface Refused {
  readonly reason: Denial["reason"] | "auth";
  readonly context: "toplevel" | "multi" | "lua";
  /** The command, key or channel. */
  readonly object: string;
  readonly username: string;
}

export interface DenialEntry extends Refused {
  readonly count: number;
  /** On the monotonic clock. */
  readonly lastMs: number;
  /** The line of CLIENT LIST. */
  readonly client: string;
}

/** Returns the beginning of argument `index`, as a string that keeps no more memory alive. */
export function loggedName(request: Request, index: number): string {
  return Buffer.from(request.pieces(index)[0]!.subarray(0, NAME_BYTES_MAX)).toString("latin1");
}

export interface DenialLogOptions {
  readonly config: Config;
  readonly clock: Clock;
  readonly statistics: Statistics;
  /** Returns the client's line of CLIENT LIST. */
  describe(client: Client): string;
}

export class DenialLog {
  /** The newest first. */
  readonly entries: DenialEntry[] = [];
  readonly #options: DenialLogOptions;

  constructor(options: DenialLogOptions) {
    this.#options = options;
  }

  add(client: Client, refused: Refused): void {
    const { entries } = this;
    const { config, clock, statistics, describe } = this.#options;
    const lastMs = clock.monotonicMs();
    statistics.denied[refused.reason]++;
    const keys = ["reason", "context", "object", "username"] as const;
    const at = entries
      .slice(0, GROUPED_ENTRIES)
      .findIndex(
        (each) =>
          lastMs - each.lastMs <= GROUPED_MS && keys.every((key) => each[key] === refused[key]),
      );
    const count = at < 0 ? 1 : entries.splice(at, 1)[0]!.count + 1;
    entries.unshift({ ...refused, count, lastMs, client: describe(client) });
    entries.length = Math.min(entries.length, config.get("acllog-max-len"));
  }
}
