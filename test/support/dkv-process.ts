/**
 * dkv as a process over a directory that outlives it: started, killed and started again; with little memory for
 * segments, so that a second of writes goes through flushes and merges.
 */
import { writeFileSync } from "node:fs";
import { dkvWith } from "./dkv-program.ts";
import { freePort } from "./ports.ts";
import { ServerChild } from "./server-child.ts";
import { LOOPBACK } from "./server-process.ts";

export const SMALL = [
  ...["--maxmemory", "256mb", "--engine-segment-bytes", "1mb"],
  ...["--engine-segment-pool-percent", "2", "--engine-table-bytes", "1mb"],
  ...["--engine-level-base-bytes", "1mb", "--engine-level0-trigger", "2"],
];
const NO_WARM_UP = ["--engine-warm-up-ms", "0"];

export interface DkvOptions {
  readonly directory: string;
  readonly arguments: readonly string[];
  /** Program and arguments that dkv is started by, such as strace. */
  readonly under?: readonly string[];
  /** A script that is loaded before dkv. */
  readonly preload?: string;
}

export { freePort };

export class DkvProcess extends ServerChild {
  /** Does not wait until it answers: see ready(). Its log starts empty. */
  constructor(options: DkvOptions) {
    const { directory, under = [] } = options;
    super(directory);
    writeFileSync(this.logFile, "");
    const flags = [
      "--port",
      `${this.port}`,
      "--dir",
      directory,
      ...LOOPBACK,
      ...SMALL,
      ...NO_WARM_UP,
    ];
    this.spawn([...under, ...dkvWith(options.preload), ...flags, ...options.arguments]);
  }

  static async start(options: DkvOptions): Promise<DkvProcess> {
    const started = new DkvProcess(options);
    await started.ready();
    return started;
  }
}
