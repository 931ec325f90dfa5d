/** The rows of the matrix of disk faults: each kind of file, its regions, and the worst that a standalone server may make of their damage. */
import { decodeFooter, decodeProperties, FOOTER_BYTES } from "../../src/lsm/table/table-format.ts";
import { FRAME_HEADER_BYTES, SEGMENT_HEADER_BYTES } from "../../src/wal/frame.ts";
import { FILE_FAULTS, type FileFault } from "../sim/disk.ts";
import type { DiskImage } from "../support/traced-file-system.ts";
import { MARKERS } from "./known-data.ts";

/** From the best to the worst. "errors": some keys cannot be read. "refuses": a start fails, and has changed nothing. */
export const OUTCOMES = ["whole", "errors", "refuses", "loses the last writes"] as const;
export type Outcome = (typeof OUTCOMES)[number];
export type Fault = FileFault | "hang";

interface Region {
  /** Returns an offset in the region; −1 if this file has none. */
  find(bytes: Buffer): number;
  /** After a wrong bit or a bad sector. The other faults reach further, and have the outcome of the file. */
  readonly worst?: Outcome;
}

export interface FileKind {
  readonly name: string;
  readonly pattern: RegExp;
  readonly only?: "standalone" | "cluster";
  /** The number of newer files of this pattern to pass over. */
  readonly skipped?: number;
  readonly worst: Outcome;
  /** True if the scrub of a running store writes the file again. */
  readonly isRewritten?: boolean;
  readonly regions: Readonly<Record<string, Region>>;
}

const text = (marker: string) => (bytes: Buffer) => bytes.lastIndexOf(marker);
const CONTENT = { content: { find: (bytes: Buffer) => bytes.length >>> 2 } };
const footerOf = (bytes: Buffer) => decodeFooter(bytes.subarray(-FOOTER_BYTES), "", bytes.length);

/** Takes the table with the newest plain values, which hides older and deleted ones. */
const inTable = (find: Region["find"]) => (bytes: Buffer) =>
  bytes.includes(MARKERS.plain) ? find(bytes) : -1;

const section = (name: "fingerprints" | "filter" | "index" | "properties") =>
  inTable((bytes) => footerOf(bytes)[name].offset + 1);

function findNames(table: Buffer): number {
  const { nameBlockCount, properties } = footerOf(table);
  const { offset, bytes } = properties;
  const stored = table.subarray(offset, offset + bytes);
  const { dataBytes } = decodeProperties(stored, table.length, { path: "", offset });
  return nameBlockCount === 0 ? -1 : dataBytes + 1;
}

const LOG = /^wal\/\d+\.log$/;
const LOG_REGIONS = {
  header: { find: () => 10 },
  "first frame": { find: () => SEGMENT_HEADER_BYTES + FRAME_HEADER_BYTES / 2 },
  "last frame": { find: (bytes: Buffer) => bytes.findLastIndex((byte) => byte !== 0) },
};

export const FILE_KINDS: readonly FileKind[] = [
  {
    name: "table",
    pattern: /^tables\/\d+\.table$/,
    worst: "refuses",
    regions: {
      values: { find: text(MARKERS.plain) },
      "patched hash": { find: text(MARKERS.hash) },
      "patched page": { find: text(MARKERS.page) },
      "patched string": { find: text(MARKERS.string) },
      "patched chunk": { find: text(MARKERS.chunk) },
      names: { find: inTable(findNames), worst: "whole" },
      fingerprints: { find: section("fingerprints"), worst: "whole" },
      filter: { find: section("filter"), worst: "whole" },
      index: { find: section("index") },
      properties: { find: section("properties") },
      footer: { find: inTable((bytes) => bytes.length - 20) },
    },
  },
  { name: "newest log", pattern: LOG, worst: "refuses", regions: LOG_REGIONS },
  { name: "older log", pattern: LOG, skipped: 1, worst: "refuses", regions: LOG_REGIONS },
  {
    name: "manifest",
    pattern: /^tables\/MANIFEST-\d+$/,
    worst: "refuses",
    isRewritten: true,
    regions: {
      snapshot: { find: () => 20 },
      "last length": { find: (bytes) => bytes.lastIndexOf('{"added"') - 12 },
      "last edit": { find: (bytes) => bytes.length - 3 },
    },
  },
  {
    name: "CURRENT",
    pattern: /^tables\/CURRENT$/,
    worst: "refuses",
    isRewritten: true,
    regions: { number: { find: (bytes) => bytes.length - 2 } },
  },
  {
    name: "IDENTITY",
    pattern: /^IDENTITY$/,
    worst: "refuses",
    isRewritten: true,
    regions: {
      format: { find: (bytes) => bytes.indexOf(",") - 1 },
      seed: { find: (bytes) => bytes.indexOf("]") - 1 },
    },
  },
  { name: "SCRUB", pattern: /^tables\/SCRUB$/, worst: "whole", regions: CONTENT },
  { name: "USERS", pattern: /^USERS$/, only: "standalone", worst: "refuses", regions: CONTENT },
  { name: "EPOCHS", pattern: /^wal\/EPOCHS$/, only: "cluster", worst: "whole", regions: CONTENT },
  { name: "MEMBER", pattern: /^MEMBER$/, only: "cluster", worst: "whole", regions: CONTENT },
  { name: "DOCUMENTS", pattern: /^DOCUMENTS$/, only: "cluster", worst: "whole", regions: CONTENT },
];

/** The files that have no cells, by the reason for that. */
const WITHOUT_CELLS: Readonly<Record<string, RegExp>> = {
  "only the name counts":
    /^(LOCK|COPY|(wal\/|tables\/)?STAMP-.*|wal\/|tables\/|wal\/RESERVE|wal\/(SYNCED|COMMITTED)-.*|tables\/(LOST|RECOUNT|.*\.corrupt))$/,
  "no start reads it":
    /^(LOCK\.pid|USERS\.unused|(wal\.cut|set-aside|spool|dkv-scratch-sync)\/.*|.*\.(new|tmp))$/,
  "it is verified, and lasts only for one operation":
    /^(checkpoint\/.*|INSTALL|FOUNDER|LEFT|IMPORTING|RESTORING|RESTORED_SET|dkv-backup-state\/.*)$/,
  "it only tells where the data has come from or gone to": /^(IMPORTED|RESTORED|EXPORTED)$/,
  "a corrupt one counts as none, and is written again": /^(BACKUP|USERS\.configured)$/,
};

const nameOf = (path: string) => path.replace(/^\/data\//, "");

export function withoutRow(paths: Iterable<string>): string[] {
  const patterns = [...FILE_KINDS.map(({ pattern }) => pattern), ...Object.values(WITHOUT_CELLS)];
  return [...paths].filter((path) => !patterns.some((pattern) => pattern.test(nameOf(path))));
}

export interface Cell {
  readonly kind: FileKind;
  readonly region: string;
  readonly fault: Fault;
}

/** A file is missing or hangs as a whole, so only its first region has these faults. */
export function cellsOf(kind: FileKind): Cell[] {
  return Object.keys(kind.regions).flatMap((region, at) =>
    [...FILE_FAULTS, "hang" as const]
      .filter((fault) => at === 0 || (fault !== "missing file" && fault !== "hang"))
      .map((fault) => ({ kind, region, fault })),
  );
}

/** Returns the region's place in the newest file that has it. */
export function placeOf({ kind, region }: Cell, image: DiskImage) {
  const paths = [...image.keys()].filter((path) => kind.pattern.test(nameOf(path)));
  paths.sort((a, b) => b.length - a.length || (a < b ? 1 : -1));
  for (const path of paths.slice(kind.skipped)) {
    const offset = kind.regions[region]!.find(Buffer.from(image.get(path)!));
    if (offset >= 0) return { path, offset };
  }
  throw new Error(`no ${kind.name} has the region "${region}" among ${paths}`);
}
