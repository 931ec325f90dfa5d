/** What an import has brought in, and what it has changed or left out on the way. */

import type { Obstacles } from "./obstacles.ts";

const WARNINGS_MAX = 20;

export class ImportReport {
  /** Decides on data that dkv cannot hold, and counts what is skipped. */
  readonly obstacles: Obstacles;
  keys = 0;
  /** Keys that are left out because they have expired. */
  expiredKeys = 0;
  libraries = 0;
  /** Pending entries of streams that have no consumer. */
  releasedEntries = 0;
  /** The first warnings, and the number of all. */
  readonly warnings: string[] = [];
  warningCount = 0;

  constructor(obstacles: Obstacles) {
    this.obstacles = obstacles;
  }

  warn(text: string): void {
    if (this.warningCount++ < WARNINGS_MAX) this.warnings.push(text);
  }

  /** Returns a line for each count that is not 0, and for the keys in any case. */
  lines(): string[] {
    const counts: [string, number][] = [
      ["libraries of functions", this.libraries],
      ["expired keys left out", this.expiredKeys],
      ["pending entries without a consumer", this.releasedEntries],
      ...this.obstacles.tallies
        .filter(({ isSkipped }) => isSkipped)
        .map(({ kind, count }): [string, number] => [`skipped as ${kind}`, count]),
      ["further warnings", this.warningCount - this.warnings.length],
    ];
    return [
      `keys: ${this.keys}`,
      ...this.warnings.map((text) => `warning: ${text}`),
      ...counts.filter(([, count]) => count > 0).map(([name, count]) => `${name}: ${count}`),
    ];
  }
}
