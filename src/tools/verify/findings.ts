/** What `verify` has found: all of it counted, the first of each sort kept, and told as text or JSON. */
import { countText } from "../../base/text/figures.ts";
import { EXIT_FAILED, EXIT_NOT_DONE, EXIT_OK } from "../tool-error.ts";
import { type Difference, shown } from "./difference.ts";

const KEY_BYTES_SHOWN = 200;
const SORTS = ["different", "undecided", "tolerated"] as const;

type Sort = (typeof SORTS)[number];

export interface VerifyFinding {
  /** Both are undefined for a library, an index or an alias. */
  readonly database?: number;
  readonly key?: string;
  readonly difference: Difference;
  readonly reason?: string;
}

export class VerifyFindings {
  /** Keys of the source that were compared, and keys of the target that were looked up in the source. */
  sourceKeys = 0;
  targetKeys = 0;
  libraries = 0;
  indexes = 0;
  /** What could not be checked, and why. */
  readonly gaps: string[] = [];
  /** As `gaps`, without an effect on the result. */
  readonly remarks: string[] = [];
  readonly counts: Record<Sort, number> = { different: 0, undecided: 0, tolerated: 0 };
  readonly #listed: Record<Sort, VerifyFinding[]> = { different: [], undecided: [], tolerated: [] };
  readonly #listedMax: number;

  constructor(listedMax: number) {
    this.#listedMax = listedMax;
  }

  add(sort: Sort, finding: VerifyFinding): void {
    this.counts[sort]++;
    if (this.#listed[sort].length < this.#listedMax) this.#listed[sort].push(finding);
  }

  get exitCode(): number {
    if (this.counts.different > 0) return EXIT_FAILED;
    return this.counts.undecided > 0 || this.gaps.length > 0 ? EXIT_NOT_DONE : EXIT_OK;
  }

  get #result(): string {
    return { [EXIT_OK]: "equal", [EXIT_FAILED]: "different" }[this.exitCode] ?? "undecided";
  }

  text(): string {
    const { different, undecided, tolerated } = this.counts;
    const lines = [...this.#lines("different"), ...this.#lines("undecided")];
    lines.push(...[...this.gaps, ...this.remarks].map((gap) => `not checked: ${gap}`));
    if (tolerated > 0)
      lines.push(
        `${countText(tolerated)} of the streams differ only as a replica of Redis may; --strict lists them`,
      );
    const keys = `${countText(this.sourceKeys)} keys of the source, ${countText(this.targetKeys)} of the target`;
    const found = `${countText(different)} different, ${countText(undecided)} undecided`;
    const indexes = this.indexes === 0 ? "" : `, ${countText(this.indexes)} indexes`;
    lines.push(
      `${this.#result}: ${keys}, ${countText(this.libraries)} libraries${indexes}; ${found}`,
    );
    return `${lines.join("\n")}\n`;
  }

  json(): string {
    const { sourceKeys, targetKeys, libraries, indexes, counts, gaps, remarks } = this;
    const lists = SORTS.map((sort) => [sort, this.#listed[sort].map(findingJson)]);
    const totals = { result: this.#result, sourceKeys, targetKeys, libraries, indexes, counts };
    const all = { ...totals, ...Object.fromEntries(lists), notChecked: [...gaps, ...remarks] };
    return `${JSON.stringify(all, null, 2)}\n`;
  }

  #lines(sort: Sort): string[] {
    const lines = this.#listed[sort].map(({ database, key, difference, reason }) => {
      const place = key === undefined ? "" : `db ${database} ${shown(key, KEY_BYTES_SHOWN)}: `;
      const { subject, source, target } = difference;
      const why = reason === undefined ? "" : ` (${reason})`;
      return `${sort}: ${place}${subject}: ${source} in the source, ${target} in the target${why}`;
    });
    const more = this.counts[sort] - lines.length;
    return more === 0 ? lines : [...lines, `${sort}: ${countText(more)} more; --list shows more`];
  }
}

function findingJson({ database, key, difference, reason }: VerifyFinding) {
  const { kind, subject, source, target } = difference;
  const bytes = key === undefined ? undefined : Buffer.from(key, "latin1");
  const isText = bytes === undefined || Buffer.from(bytes.toString()).equals(bytes);
  const keyBase64 = isText ? undefined : bytes.toString("base64");
  return { database, key: bytes?.toString(), keyBase64, kind, subject, source, target, reason };
}
