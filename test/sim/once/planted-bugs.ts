/** Bugs of receipts, fences and doubts, each with the schedule that has to find it (schedules.ts, own-schedules.ts). */
import type { SourceBug } from "../planted-source.ts";

export interface OnceBug extends SourceBug {
  readonly schedule: string;
  readonly shownBy: RegExp;
}

/** A reply or a key differs from the book. */
const WRONG = /book \{/;
const UNKNOWN = /unknown outcome without a reason|is unknown|is refused/;
const FENCES = "src/server/peers/fences.ts";
const SESSION = "src/server/session/session.ts";
const BATCH = "src/server/batch-host.ts";
const SEARCH = "src/server/peers/outcome-search.ts";

export const ONCE_BUGS: readonly OnceBug[] = [
  {
    name: "a command runs in a later epoch than it names",
    file: FENCES,
    correct: "return epoch !== this.#logEpoch();",
    wrong: "return epoch > this.#logEpoch();",
    schedule: "the writer pauses with a parked unit, loses its role, and regains it",
    shownBy: WRONG,
  },
  {
    name: "a command runs after its writer has called it absent",
    file: FENCES,
    correct: "number <= (this.#marks.get(sender) ?? 0)",
    wrong: "number < (this.#marks.get(sender) ?? 0)",
    schedule: "a link breaks during a long script",
    shownBy: WRONG,
  },
  {
    name: "a question is answered before the commit",
    file: SEARCH,
    correct: "search.span.final <= store.committed",
    wrong: "search.span.final <= store.log.writtenIndex",
    schedule: "a link breaks, and the writer dies before the commit",
    shownBy: WRONG,
  },
  {
    name: "a search starts one frame too late",
    file: SEARCH,
    correct: "floor + 1)",
    wrong: "floor + 2)",
    schedule: "the write is in the first frame after its floor",
    shownBy: WRONG,
  },
  {
    name: "a deleted frame counts as one without receipts",
    file: SEARCH,
    correct: "search.hasGap ||= frames === undefined;",
    wrong: "",
    schedule: "the successor has begun with a checkpoint",
    shownBy: WRONG,
  },
  {
    name: "a receipt lacks the replies of the reads before it",
    file: "src/server/peers/session-receipts.ts",
    correct: "this.number < this.#lastWrite) this.#keep(start);",
    wrong: "this.number < 0) this.#keep(start);",
    schedule: "reads, writes without a change and writes share a lane",
    shownBy: new RegExp(`${WRONG.source}|${UNKNOWN.source}`),
  },
  {
    name: "a reply is counted in the receipt of a closed frame",
    file: "src/store/records/receipt-writer.ts",
    correct: "this.#frameIndex === log.openIndex &&",
    wrong: "this.#frameIndex > 0 &&",
    schedule: "frames end within a run of equal replies",
    shownBy: WRONG,
  },
  {
    name: "an unknown outcome is not counted",
    file: "src/routing/forwarding.ts",
    correct: "this.unknownWrites++;",
    wrong: ";",
    schedule: "no quorum returns within the time limit",
    shownBy: /no metric counts/,
  },
  {
    name: "replies that wait for a commit leave at a step-down",
    file: "src/server/outbox.ts",
    correct: "withdraw(this.reply, from, marks, withdrawal);",
    wrong: "if (from < 0) withdraw(this.reply, from, marks, withdrawal);",
    schedule: "its partition heals (lost)",
    shownBy: /a lost write is done/,
  },
  {
    name: "a write of unknown outcome is called refused, so that clients try it again",
    file: "src/execution/withdraw-replies.ts",
    correct: `"-UNKNOWN the write may`,
    wrong: `"-TRYAGAIN the write may`,
    schedule: "its partition outlasts the time limit",
    shownBy: WRONG,
  },
  {
    name: "a deposed writer gives its own clients up at once",
    file: SESSION,
    correct: "if (!this.awaitsOutcome && this.#silentTag === 0) {",
    wrong: "if (this.#silentTag === 0) {",
    schedule: "it pauses and resumes (copied)",
    shownBy: UNKNOWN,
  },
  {
    name: "a write waits no longer for its quorum than a read",
    file: BATCH,
    correct: "if (waitsSinceTick >= writesTick && session.awaitsOutcome) continue;",
    wrong: "",
    schedule: "the replicas stall and return",
    shownBy: UNKNOWN,
  },
  {
    name: "the successor's first frame counts as the last one of the epoch before",
    file: SEARCH,
    correct: "before === epoch ? next.first - 1 : 0",
    wrong: "before === epoch ? next.first : 0",
    schedule: "its partition heals (lost)",
    shownBy: /a lost write is done/,
  },
  {
    name: "the successor's commits open the gates of a deposed writer",
    file: "src/server/outbox.ts",
    correct: "this.#gateTags.fill(Number.POSITIVE_INFINITY);",
    wrong: "",
    schedule: "its partition heals (lost)",
    shownBy: /a lost write is done/,
  },
  {
    name: "a read counts as confirmed by a frame that was closed before it",
    file: BATCH,
    correct: "Math.max(tag, this.#firstIndex)",
    wrong: "tag",
    schedule: "it reads without a lease after a write that is kept",
    shownBy: /gone back in time/,
  },
];
