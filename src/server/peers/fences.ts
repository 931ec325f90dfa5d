/**
 * Keeps a forwarded command from running after its sender was told that it is absent. The sender has sent it again by then, under
 * another number, so it would run twice.
 *
 * A numbered command names an epoch E. Both fences are checked in the step of the event loop in which its unit would end, and again
 * after every wait. A command that changes something has its receipt in the frame of that change. The answer "absent" says that no
 * frame of E, up to a committed one, has that receipt (outcome-search.ts). It stays true:
 *
 * - **The epoch.** A command runs only while the log is in E. So only a frame of E can have its receipt, and only the one writer
 *   of E makes those (I1). If the log that was searched has a committed frame of a later epoch, it has all frames of E that will
 *   ever be committed (I3, I5). Without this fence a writer could park the command, lose its role, regain it, and run the command.
 *
 * - **The number.** Otherwise the writer of E has answered, in E. It has raised the sender's mark first, and searched all frames that
 *   it had then. No command up to the mark runs afterwards: whether it is parked, held in an open unit, or still on its way over a
 *   link that has ended for the sender. The mark need not be stored, since a process that starts again serves a later epoch.
 *
 * Neither needs a lease: a writer that is deposed without knowing it has every frame of its epoch.
 *
 * A mark may stop other commands of its sender, too. These are refused, and sent again.
 */

/** A command would have to be on its way while so many other processes ask. */
const MARKS_MAX = 16_384;

export class Fences {
  readonly #logEpoch: () => number;
  /** By sender, least recently raised first. */
  readonly #marks = new Map<number, number>();

  constructor(logEpoch: () => number) {
    this.#logEpoch = logEpoch;
  }

  /** Hot. */
  isOfOtherEpoch(epoch: number): boolean {
    return epoch !== this.#logEpoch();
  }

  /** Hot. */
  isGivenUp(sender: number, number: number): boolean {
    return this.#marks.size > 0 && number <= (this.#marks.get(sender) ?? 0);
  }

  /** No command of the sender up to `number` runs here from now on. */
  giveUp(sender: number, number: number): void {
    const marks = this.#marks;
    const mark = Math.max(number, marks.get(sender) ?? 0);
    marks.delete(sender);
    marks.set(sender, mark);
    if (marks.size > MARKS_MAX) marks.delete(marks.keys().next().value!);
  }
}
