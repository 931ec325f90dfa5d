/** A process on a host of the lab. It tells a crash from an end that the campaign has caused. */

import { LocalProcess } from "../../scripts/start/local-process.ts";
import { CANNOT_OPEN } from "../../src/cluster/start/damaged-start.ts";

export class LabProcess extends LocalProcess {
  #isPaused = false;
  #mayEnd = true;
  /** True once the campaign has damaged its directory. */
  mayFindDamage = false;

  /** REQUIRES: it does not run. Does not wait until it serves. */
  start(command: readonly string[]): void {
    if (this.isRunning) throw new Error(`already runs: ${command.join(" ")}`);
    this.spawn(command);
    this.#isPaused = false;
    this.#mayEnd = false;
  }

  /** It has ended, and nobody had made it. */
  get hasCrashed(): boolean {
    return !this.isRunning && !this.#mayEnd;
  }

  /** True if it has met damage that no fault has made. A copy would hide that. */
  get hasDamagedItself(): boolean {
    return (
      !this.mayFindDamage &&
      (this.output.includes(CANNOT_OPEN) || this.output.includes("damaged on the disk"))
    );
  }

  /** What is done to it may end it. */
  allowEnd(): void {
    this.#mayEnd = true;
  }

  get isPaused(): boolean {
    return this.isRunning && this.#isPaused;
  }

  pause(): void {
    this.signal("SIGSTOP");
    this.#isPaused = true;
  }

  resume(): void {
    this.signal("SIGCONT");
    this.#isPaused = false;
  }

  override signal(signal: NodeJS.Signals): void {
    // An earlier crash stays one.
    if (this.isRunning && signal !== "SIGSTOP" && signal !== "SIGCONT") this.allowEnd();
    super.signal(signal);
  }
}
