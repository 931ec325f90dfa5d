/** Errors that any layer throws, and that reach the client as an error reply. */

/**
 * Ends a command with an error reply. Unlike a Refusal, it does not end the transaction in which the command runs.
 * REQUIRES: the command has written nothing yet.
 */
export class CommandError extends Error {
  override readonly name = "CommandError";
  readonly reply: string;

  constructor(reply: string, options?: ErrorOptions) {
    super(reply, options);
    this.reply = reply;
  }
}

/** The unit cannot run at all; `reply` is the error for the client. */
export class Refusal extends Error {
  override readonly name = "Refusal";
  readonly reply: string;

  constructor(reply: string) {
    super(reply);
    this.reply = reply;
  }
}

/** A replica takes a confirmed read back, and forwards it to the writer. */
export class WritersRead extends Refusal {}

/** A replica has met a key or field that has expired by the writer's clock, but not by the log's. */
export const EXPIRY_UNDECLARED = new WritersRead(
  "TRYAGAIN the key expires just now, and only the primary can tell whether it has",
);

/** The unit needs more log or memory than one unit may have. */
export class TooLarge extends Refusal {}

export const OUT_OF_MEMORY = new TooLarge(
  "OOM the values of this command need more memory than maxmemory leaves for them (a quarter of it for all clients): use fewer or shorter values at once, or raise maxmemory",
);

export const NO_MEMORY_IN_TIME = new Refusal(
  "OOM this command has waited too long for memory, and nothing was written: send it again later, or raise maxmemory or memory-wait-timeout",
);
