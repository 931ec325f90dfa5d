/**
 * Assertions: they state what the program itself guarantees, so a failure is a bug. It ends the unit, or in the store's
 * core the process (store/units/boundary.ts).
 * What clients, disks or peers may do wrong is never asserted; it is handled.
 */

/** Expensive checks (sorted output, poisoned buffers) run only when DKV_INVARIANTS=1, and every bug is fatal then. The tests set it. */
export const INVARIANTS: boolean = process.env["DKV_INVARIANTS"] === "1";

export class AssertionError extends Error {
  override readonly name = "AssertionError";
}

/** Hot: give a literal message; a template costs 38 ns a call even when the condition holds. */
export const assert: (condition: boolean, message: string) => asserts condition = (
  condition,
  message,
) => {
  if (!condition) throw new AssertionError(message);
};

export function unreachable(message: string): never {
  throw new AssertionError(message);
}

/** Ends a switch or a chain of conditions. The call does not compile while a case is missing. */
export function missingCase(_value: never): never {
  throw new AssertionError("a case is missing");
}
