/**
 * A run of a script over many turns of the event loop. No unit stays open between two turns:
 *
 *     slice:   Lua … first command: open a unit, replay ─► commands, Lua … ─► take the unit back ─► suspended
 *
 * An interrupt ends the slice, too. The script then waits in place, and calls the command again.
 */
import type { Request } from "../../resp/request.ts";
import { Tick } from "../../scripting/lua-module.ts";
import type { SuspendingHost } from "../../scripting/script.ts";
import { PREPARING } from "../../store/units/interrupt.ts";
import type { CommandSpec } from "../table/command-table.ts";
import { RecordedRun, type RecordingParts } from "./recorded-run.ts";

const SLICE_MS = 5;

/** The unit of a slice. */
export interface SliceUnit {
  readonly isOpen: boolean;
  /** Begins the unit, and runs the commands that stand before the script in its transaction. */
  open(): void;
  /** Takes the unit back if it is open. */
  close(): void;
  /** Called before each slice. Throws if the script cannot go on. */
  check(): void;
}

export class SlicedRun extends RecordedRun implements SuspendingHost {
  readonly #unit: SliceUnit;
  /** The first tick ends the slice: the turn in which the script turned out long has lasted long enough. */
  #sliceEndMs = 0;

  constructor(parts: RecordingParts, unit: SliceUnit) {
    super(parts);
    this.#unit = unit;
  }

  override tick(canSuspend: boolean): number {
    const { store, clock } = this.server;
    if (this.thrown !== undefined && !store.isInterrupt(this.thrown)) return Tick.STOP;
    const isDue = this.thrown !== undefined || clock.monotonicMs() >= this.#sliceEndMs;
    return isDue && canSuspend ? Tick.SUSPEND : Tick.GO_ON;
  }

  async suspend(): Promise<void> {
    const { store, clock } = this.server;
    const interrupt = this.thrown;
    this.thrown = undefined;
    this.#unit.close();
    try {
      if (interrupt === PREPARING) await this.client.work.finish();
      else if (interrupt !== undefined) await store.resolve(interrupt);
      await store.nextTurn();
      this.#unit.check();
    } catch (error) {
      this.thrown ??= error;
    }
    this.#sliceEndMs = clock.monotonicMs() + SLICE_MS;
  }

  finish(): void {
    this.#unit.close();
  }

  protected override perform(spec: CommandSpec, request: Request, protocol: 2 | 3): Buffer {
    if (!this.#unit.isOpen) {
      const { clock } = this.server;
      const startMs = clock.monotonicMs();
      this.#unit.open();
      this.replay();
      // The script gets as much time as the replay took. So all replays together take no longer than the script.
      this.#sliceEndMs += 2 * (clock.monotonicMs() - startMs);
    }
    return super.perform(spec, request, protocol);
  }
}
