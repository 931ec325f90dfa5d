/**
 * The formats of a directory and its log, and the versions of dkv that read them. A version reads its format and all earlier
 * ones. It writes WRITTEN_FORMAT: an earlier log is raised to that before its first own record (wal/log.ts).
 *
 * A new format is a row here, and a call of Records.raiseFormat() where its first record is written. cluster/format-gate.ts keeps it
 * from the nodes of a cluster that are older.
 *
 * An upgrade can be taken back. So a format above WRITTEN_FORMAT is raised only for a command that cannot do without it, or when the
 * upgrade is finalized (store/upkeep/format-raise.ts). An optimisation or upkeep uses such a format if the log has it, and never raises it.
 */

export interface FormatRow {
  readonly format: number;
  /** The first version of dkv that reads the format. */
  readonly since: string;
  /** Completes "an older dkv has no …". */
  readonly brings: string;
}

/** Ascending. */
export const FORMATS: readonly FormatRow[] = [
  { format: 1, since: "0.1.0", brings: "strings" },
  { format: 2, since: "0.2.0", brings: "hashes, lists and sets" },
  { format: 3, since: "0.3.0", brings: "long members, continued pages and wide units" },
  { format: 4, since: "0.4.0", brings: "feeds and released entries of streams" },
  { format: 5, since: "0.6.0", brings: "JSON documents and Bloom filters" },
  { format: 6, since: "0.7.0", brings: "search indexes" },
  {
    format: 7,
    since: "0.8.0",
    brings: "tables with names apart from values, or indexes with LANGUAGE, FILTER or SCORE_FIELD",
  },
  { format: 8, since: "0.9.0", brings: "time series" },
  { format: 9, since: "0.10.0", brings: "NaN in time series" },
  { format: 10, since: "0.11.0", brings: "patches of strings and expiries" },
  { format: 11, since: "0.13.0", brings: "receipts of forwarded commands" },
  {
    format: 12,
    since: "0.14.0",
    brings: "vector sets, sketches, or idempotent producers of streams",
  },
];

/** The earliest format of own records. Every node of a cluster reads it. */
export const WRITTEN_FORMAT = 12;

/** An import has raised its directory to this format at least. */
export const FEED_FORMAT = 4;

/** An earlier log has no search index. */
export const SEARCH_FORMAT = 6;

/** Tables with name blocks or LZ4 need this format (lsm/table/table-format.ts). */
export const NAMES_FORMAT = 7;

/** An earlier log has no time series, and no index of their labels. */
export const SERIES_FORMAT = 8;
/** Frames of an earlier format have no receipts. */
export const RECEIPT_FORMAT = 11;
/** An earlier log has no vector sets, sketches or producers of streams. */
export const REDIS8_FORMAT = 12;

/** Returns the latest format that `version` of dkv reads. A text that is no version reads the first format only. */
export function formatOfVersion(version: string, formats = FORMATS): number {
  const row = formats.findLast(({ since }) => isAtLeast(version, since));
  return (row ?? formats[0]!).format;
}

/** Returns true if `version` of dkv logs in at ZooKeeper by the cluster's secret. */
export function knowsSecretLogin(version: string): boolean {
  return isAtLeast(version, "0.15.0");
}

/** Returns true if a gateway of `version` admits no client that the nodes refuse. */
export function knowsNodeRules(version: string): boolean {
  return isAtLeast(version, "0.15.0");
}

/**
 * The ACL rules that OLDEST_PEER does not know, with the first version that does; ascending. A new command needs a row. The pattern
 * is looked for in a user's stored text, where a rule follows a space or a quote: /(?<= "?)[+-]name(\|[^ )]*|(?=[ )]|$))/.
 */
export const RULES_SINCE: readonly (readonly [since: string, pattern: RegExp])[] = [];

function rulesUnknownTo(version: string, text: string): { since: string; rule: string }[] {
  return RULES_SINCE.flatMap(([since, pattern]) => {
    const rule = isAtLeast(version, since) ? undefined : pattern.exec(text)?.[0];
    return rule === undefined ? [] : { since, rule };
  });
}

/** Returns a rule in a user's stored text that `version` of dkv does not know. A node with such a user serves no client. */
export function ruleUnknownTo(version: string, text: string): string | undefined {
  return rulesUnknownTo(version, text)[0]?.rule;
}

/** Returns the row of `format`; with a later version if one of the users' stored texts needs that. */
export function rowWithUsers(format: number, texts: Iterable<string>): FormatRow {
  let row = FORMATS[format - 1]!;
  for (const text of texts) {
    const newest = rulesUnknownTo(row.since, text).at(-1);
    if (newest === undefined) continue;
    const [command] = newest.rule.slice(1).split("|");
    row = { format, since: newest.since, brings: `ACL rules for ${command}` };
  }
  return row;
}

/** A suffix such as "-rc.1" does not count. A text that is no version is older than all. */
export function isAtLeast(version: string, oldest: string): boolean {
  const numbers = /^\d+(\.\d+){0,2}/.exec(version)?.[0];
  return numbers !== undefined && Bun.semver.order(numbers, oldest) >= 0;
}
