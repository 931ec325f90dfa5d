/** A process on a host of the lab. It tells a crash from an end that the campaign has caused. */
import { LocalProcess } from "../../scripts/start/local-process.ts";

export class LabProcess extends LocalProcess {
  #isPaused = false;
  #mayEnd = true;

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
