/** A run of a script within a held unit. It is suspended when its slice is over, and while a command waits for a block. */
import type { Request } from "../../resp/request.ts";
import type { HeldUnit } from "../held-unit.ts";
import { Tick } from "../lua/lua-module.ts";
import type { SuspendingHost } from "../lua/script.ts";
import type { CommandSpec } from "../table/command-table.ts";
import { type RunParts, ScriptRun } from "./script-run.ts";

export class SlicedRun extends ScriptRun implements SuspendingHost {
  readonly #unit: HeldUnit;
  readonly #pause: () => Promise<void>;
  /** Whether the next call runs, however late it is: the slice has just begun, or Lua cannot be suspended here. */
  #mustCall = false;
  /** The engine asks again right after a suspension. */
  #hasResumed = false;

  /** `pause` ends a slice, and rejects if the script cannot continue. */
  constructor(parts: RunParts, unit: HeldUnit, pause: () => Promise<void>) {
    super(parts, Number.POSITIVE_INFINITY);
    this.#unit = unit;
    this.#pause = pause;
  }

  /** Ticks come by the number of calls, of which each may be slow. So a call looks at the clock, too. */
  override call(request: Request, protocol: 2 | 3): Buffer | undefined {
    if (this.thrown !== undefined || (!this.#mustCall && this.#unit.isDue())) return undefined;
    this.#mustCall = false;
    // The engine continues in a microtask of its own, so a slice enters the unit only now.
    this.#stopAtError(() => this.#unit.enter());
    return super.call(request, protocol);
  }

  override tick(canSuspend: boolean): number {
    if (this.thrown !== undefined) return Tick.STOP;
    const hasResumed = this.#hasResumed;
    this.#hasResumed = false;
    if (hasResumed || !this.#unit.isDue()) return Tick.GO_ON;
    this.#mustCall = true;
    return canSuspend ? Tick.SUSPEND : Tick.GO_ON;
  }

  async suspend(): Promise<void> {
    try {
      await this.#pause();
      this.#hasResumed = true;
    } catch (error) {
      this.#stop(error);
    }
  }

  finish(): void {
    if (this.thrown === undefined) this.#stopAtError(() => this.#unit.leave());
    if (this.thrown !== undefined) this.#stop(this.thrown);
  }

  protected override perform(spec: CommandSpec, request: Request, protocol: 2 | 3) {
    let bytes: Buffer | undefined;
    const run = (): void => {
      bytes = super.perform(spec, request, protocol);
    };
    this.#unit.within(() => this.#unit.attempt(spec, request, run));
    return bytes;
  }

  #stopAtError(step: () => void): void {
    try {
      step();
    } catch (error) {
      this.thrown ??= error;
    }
  }

  #stop(error: unknown): void {
    this.thrown ??= error;
    this.#unit.abandonSlice();
  }
}
