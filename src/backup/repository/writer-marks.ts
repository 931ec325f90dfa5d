/**
 * The objects in `<history>/writers/<set>/` show whether two copies of a server or cluster have written to one history:
 *
 *     <writer>                   `<number>-<epoch>`. A writer stores it before its first frame, with the number after the highest
 *     copy-<writer>              this writer has begun while another one was still at work (archiver/copy-watch.ts)
 *     settled-<writer>-<line>    BGSAVE ADOPT has chosen a copy. Its data begins with this line, and earlier `copy-` marks are void
 *
 * Only the names count.
 */
import { LINE, prefixIn, type SetRef } from "./names.ts";
import type { Repository } from "./repository.ts";

const WRITER = "\\d{8}-\\d{10}";
const MARK = new RegExp(`^(?:(${WRITER})|copy-(${WRITER})|settled-(${WRITER})-(${LINE}))$`);

export interface WriterMarks {
  /** Oldest first. */
  readonly writers: readonly string[];
  /** True if two copies have written, and none was chosen since. */
  readonly isDisputed: boolean;
  /** The lines before this one may be of either copy. Empty if there was no choice. */
  readonly settledLine: string;
}

export function isWriterMark(name: string): boolean {
  return MARK.test(name.slice(name.lastIndexOf("/") + 1));
}

export function markName({ history, set }: SetRef, mark: string): string {
  return prefixIn("writers", { history, set }) + mark;
}

export function nextWriter({ writers }: WriterMarks, epoch: number): string {
  const number = Number.parseInt(writers.at(-1) ?? "0", 10) + 1;
  return `${String(number).padStart(8, "0")}-${String(epoch).padStart(10, "0")}`;
}

/** With `after`, it leaves out the writers up to that one. */
export async function readWriterMarks(
  repository: Repository,
  set: SetRef,
  after?: string,
): Promise<WriterMarks> {
  const prefix = markName(set, "");
  const writers: string[] = [];
  let lastCopy: string | undefined;
  let settled = { writer: "", line: "" };
  for await (const { name } of repository.list(prefix, after && prefix + after)) {
    const [, writer, copy, chosen, line] = MARK.exec(name.slice(prefix.length)) ?? [];
    if (writer !== undefined) writers.push(writer);
    if (copy !== undefined) lastCopy = copy;
    if (chosen !== undefined) settled = { writer: chosen, line: line! };
  }
  const isDisputed = lastCopy !== undefined && lastCopy >= settled.writer;
  return { writers, isDisputed, settledLine: settled.line };
}
