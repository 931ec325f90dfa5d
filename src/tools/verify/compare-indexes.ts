/** Compares the search indexes of both sides: definitions, numbers of documents, and aliases. */
import { sleep } from "../../base/clock.ts";
import { indexesOf, indexOfAlias, type RemoteField, type RemoteIndex } from "../remote/indexes.ts";
import type { RemoteKeyspace } from "../remote/remote-keyspace.ts";
import { type Difference, differs, NOTHING, shown } from "./difference.ts";
import type { VerifyFindings } from "./findings.ts";

const SHOWN_BYTES = 200;
const INDEXING_PAUSE_MS = 200;

const shownWords = (words: readonly string[] | undefined) => shown(words?.join(" "), SHOWN_BYTES);
/** Redis adds UNF by itself to some sortable fields. */
const shownField = (field: RemoteField | undefined) =>
  shownWords(field?.words.filter((word) => word !== "UNF"));
const byName = <T extends { name: string }>(list: readonly T[]) =>
  new Map(list.map((each) => [each.name, each]));

/** Returns what both have of each name. */
function paired<T extends { name: string }>(ours: readonly T[], theirs: readonly T[]) {
  const [left, right] = [byName(ours), byName(theirs)];
  return [...new Set([...left.keys(), ...right.keys()])].map(
    (name) => [name, left.get(name), right.get(name)] as const,
  );
}

function firstDifference(
  name: string,
  ours?: RemoteIndex,
  theirs?: RemoteIndex,
): Difference | undefined {
  const subject = `index ${shown(name)}`;
  const rule = differs("index", subject, shownWords(ours?.rule), shownWords(theirs?.rule));
  if (ours === undefined || theirs === undefined) return rule;
  const fields = paired(ours.fields, theirs.fields).map(([field, left, right]) => {
    const isOpaque = left && right && !(left.isUnderstood && right.isUnderstood);
    return differs(
      isOpaque ? "opaque" : "index",
      `${subject}, field ${shown(field)}`,
      shownField(left),
      shownField(right),
    );
  });
  const kind = ours.isIndexing || theirs.isIndexing ? "changing" : "index";
  return [
    rule,
    ...fields,
    differs("index", subject, ours.lacking.join() || NOTHING, theirs.lacking.join() || NOTHING),
    differs(kind, `${subject}, documents`, ours.documentCount, theirs.documentCount),
  ].find(({ source, target }) => source !== target);
}

/** Waits until `deadlineMs` for indexes that are being filled. */
async function filledIndexes({ nodes, options: { clock } }: RemoteKeyspace, deadlineMs: number) {
  for (;;) {
    const indexes = await indexesOf(nodes[0]!);
    const isFilling = Array.isArray(indexes) && indexes.some(({ isIndexing }) => isIndexing);
    if (!isFilling || clock.monotonicMs() >= deadlineMs) return indexes;
    await sleep(clock, INDEXING_PAUSE_MS);
  }
}

export async function indexDifferences(
  source: RemoteKeyspace,
  target: RemoteKeyspace,
  deadlineMs: number,
  findings: VerifyFindings,
): Promise<Difference[]> {
  const sides = [source, target];
  const lists = await Promise.all(sides.map((side) => filledIndexes(side, deadlineMs)));
  const [ours = [], theirs = []] = lists.filter((list) => Array.isArray(list));
  for (const [at, list] of lists.entries()) {
    if (!(list instanceof Error)) continue;
    // Users without search need no right to its commands.
    const texts = ours.length > 0 ? findings.gaps : findings.remarks;
    texts.push(`indexes: ${sides[at]!.name} answers FT._LIST or FT.INFO with: ${list.message}`);
    return [];
  }
  findings.indexes = ours.length;
  const found = paired(ours, theirs).flatMap((pair) => firstDifference(...pair) ?? []);
  // A server that does not list its aliases still answers to them.
  for (const alias of new Set([...ours, ...theirs].flatMap(({ aliases }) => aliases))) {
    const [left, right] = await Promise.all(
      sides.map(({ nodes }) => indexOfAlias(nodes[0]!, alias)),
    );
    if (left !== right)
      found.push(differs("alias", `alias ${shown(alias)}`, shown(left), shown(right)));
  }
  return found;
}
