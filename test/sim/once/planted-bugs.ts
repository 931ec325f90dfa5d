/** Bugs of receipts and fences, each with the schedule that has to find it (schedules.ts). */
import type { SourceBug } from "../planted-source.ts";

export interface OnceBug extends SourceBug {
  readonly schedule: string;
  readonly shownBy: RegExp;
}

/** A reply or a key differs from the book. */
const WRONG = /book \{/;
const UNKNOWN = /unknown outcome without a reason|is unknown|is refused/;
const FENCES = "src/server/peers/fences.ts";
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
];
