/** The interrupt of a command that has found no elements and waits for them (blocked-clients.ts). */

/** Arguments whose meaning the first run of a command has fixed, by index: XREAD's `$`. The texts have no spaces. */
export type ResolvedArguments = readonly (readonly [index: number, text: string])[];

/** Not an Error, whose stack trace would cost more than the command. */
export class ElementsMissing {
  /** One character per byte. */
  readonly keys: readonly string[];
  /** 0: for ever. */
  readonly timeoutMs: number;
  /** Whether other clients may find something at the key all the same, for example since it holds another type. */
  readonly passesOn: boolean;
  readonly resolved: ResolvedArguments;
  /** The consumer group of the command. If one of its clients finds nothing at a key, the others need not look. */
  readonly group: string | undefined;
  /** The command runs again after this time, even if no key is written. */
  retryMs: number | undefined = undefined;

  constructor(
    keys: readonly string[],
    timeoutMs: number,
    passesOn: boolean,
    resolved: ResolvedArguments = [],
    group?: string,
  ) {
    this.keys = keys;
    this.timeoutMs = timeoutMs;
    this.passesOn = passesOn;
    this.resolved = resolved;
    this.group = group;
  }
}
