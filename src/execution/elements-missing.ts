/** The interrupt of a command that has found no elements and waits for them (blocked-clients.ts). */
import { Interrupt } from "../store/interrupt.ts";

/** Arguments whose meaning the first run of a command has fixed, by index: XREAD's `$`. The texts have no spaces. */
export type ResolvedArguments = readonly (readonly [index: number, text: string])[];

export class ElementsMissing extends Interrupt {
  /** One character per byte. */
  readonly keys: readonly string[];
  /** 0: for ever. */
  readonly timeoutMs: number;
  /** Whether other clients may find something at the key all the same, for example since it holds another type. */
  readonly passesOn: boolean;
  readonly resolved: ResolvedArguments;

  constructor(
    keys: readonly string[],
    timeoutMs: number,
    passesOn: boolean,
    resolved: ResolvedArguments = [],
  ) {
    super("a command waits for elements");
    this.keys = keys;
    this.timeoutMs = timeoutMs;
    this.passesOn = passesOn;
    this.resolved = resolved;
  }
}
