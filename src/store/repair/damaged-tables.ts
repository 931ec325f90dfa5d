/** Finds the damaged blocks of all tables, and reads around them. Changes nothing. */
import { latin1Of } from "../../base/bytes/bytes.ts";
import type { File, FileSystem } from "../../base/disk/file-system.ts";
import type { RecordIterator } from "../../lsm/keys/iterator.ts";
import { prefixOf } from "../../lsm/keys/order-key.ts";
import type { TableMeta } from "../../lsm/manifest/version-edit.ts";
import { openBlock } from "../../lsm/table/block.ts";
import type { TableProperties } from "../../lsm/table/table-format.ts";
import type { TableIndex } from "../../lsm/table/table-index.ts";
import { SequentialBlocks, TableIterator } from "../../lsm/table/table-iterator.ts";
import { readSection } from "../../lsm/table/table-reader.ts";
import { tablePath } from "../../lsm/table/table-writer.ts";
import { Findings } from "../check/findings.ts";
import { SortedRun } from "../check/sorted-run.ts";
import { readTableParts } from "../check/table-parts.ts";
import type { RepairedDirectory } from "./plan-cut.ts";

const READ_AHEAD_BYTES = 64 * 1024;

/** The prefixes that a damaged block may have. Both ends are included. */
export interface Hole {
  readonly from: number;
  readonly to: number;
}

export interface DamagedTable {
  readonly table: TableMeta;
  readonly path: string;
  /** Undefined if no start would open the table. */
  readonly index: TableIndex | undefined;
  readonly properties: TableProperties | undefined;
  /** Data blocks and name blocks. */
  readonly badBlocks: ReadonlySet<number>;
  /** Ascending. Empty if all records can be read. */
  readonly holes: readonly Hole[];
  /** The keys within the holes, one character a byte. Undefined without sound name blocks. */
  readonly names: readonly string[] | undefined;
}

export function findDamagedTables(directory: RepairedDirectory): DamagedTable[] {
  // A fault that passes must cost no key, so a table is read twice.
  return directory.tables.levels
    .flat()
    .flatMap((table) => (damageOf(directory, table) && damageOf(directory, table)) ?? []);
}

function damageOf(repaired: RepairedDirectory, table: TableMeta): DamagedTable | undefined {
  const { fileSystem } = repaired;
  const directory = `${repaired.path}/tables`;
  const findings = new Findings();
  const context = { fileSystem, directory, findings, seed: undefined, onRead: () => undefined };
  const parts = readTableParts(context, table);
  try {
    const known = { table, path: tablePath(directory, table.id), properties: parts?.properties };
    if (!(parts?.index && parts.properties && parts.isNamed)) {
      const holes = [{ from: 0, to: Number.POSITIVE_INFINITY }];
      return { ...known, index: undefined, badBlocks: new Set(), holes, names: undefined };
    }
    const blocks = verifyBlocks(parts.file, parts.index, findings);
    return findings.damageCount === 0 ? undefined : { ...known, index: parts.index, ...blocks };
  } finally {
    if (findings.damageCount > 0) parts?.file.dropCached?.();
    parts?.file.close();
  }
}

function verifyBlocks(file: File, index: TableIndex, findings: Findings) {
  const badBlocks = new Set<number>();
  const holes: Hole[] = [];
  for (let block = 0; block < index.storedBlockCount; block++) {
    const place = { path: file.path, offset: index.offsetOf(block) };
    const section = { offset: place.offset, bytes: index.storedBytesOf(block) };
    if (findings.attempt(() => openBlock(readSection(file, section), block, place))) continue;
    badBlocks.add(block);
    if (block >= index.blockCount) continue;
    const isLast = block + 1 === index.blockCount;
    const to = isLast ? Number.POSITIVE_INFINITY : index.prefixOfBlock(block + 1);
    holes.push({ from: index.prefixOfBlock(block), to });
  }
  const names = holes.length === 0 ? [] : findings.attempt(() => namesIn(file, index, holes));
  return { badBlocks, holes, names };
}

function namesIn(file: File, index: TableIndex, holes: readonly Hole[]): string[] | undefined {
  if (index.names === undefined) return undefined;
  const names: string[] = [];
  const all = new TableIterator(new SequentialBlocks(file, index, READ_AHEAD_BYTES), index.names);
  all.seek(0);
  for (const { from, to } of holes)
    for (; all.isValid(); all.next()) {
      const { slot, hash, bytes, keyStart, keyEnd } = all.current;
      if (prefixOf(slot, hash) > to) break;
      if (prefixOf(slot, hash) >= from) names.push(latin1Of(bytes, keyStart, keyEnd));
    }
  return names;
}

/** Iterates over the sound blocks of the table in `file`. REQUIRES: it has an index. */
export function soundRecords(file: File, damage: DamagedTable): RecordIterator {
  const { index, badBlocks } = damage;
  const all = Array.from({ length: index!.blockCount }, (_, block) => block);
  const sound = all.filter((block) => !badBlocks.has(block));
  if (sound.length === 0) return new SortedRun([]);
  const blocks = new SequentialBlocks(zeroed(file, damage), index!, READ_AHEAD_BYTES);
  return new TableIterator(
    { copyBlock: (at, into) => blocks.copyBlock(sound[at]!, into) },
    { endBlock: sound.length, blockBefore: () => 0 },
  );
}

/** Returns a view in which a read of a damaged block gives zeros. So a weak sector fails each time, and at once. */
export function withZeroedDamage(base: FileSystem, damaged: readonly DamagedTable[]): FileSystem {
  return {
    open(path, mode) {
      const file = base.open(path, mode);
      const table = damaged.find((each) => each.path === path);
      return table === undefined ? file : zeroed(file, table);
    },
    exists: (path) => base.exists(path),
    status: (path) => base.status(path),
    list: (path) => base.list(path),
    makeDirectory: (path) => base.makeDirectory(path),
    rename: (from, to) => base.rename(from, to),
    remove: (path) => base.remove(path),
    syncDirectory: (path) => base.syncDirectory(path),
    syncDirectoryAsync: (path) => base.syncDirectoryAsync(path),
    freeBytes: (path) => base.freeBytes(path),
  };
}

function zeroed(file: File, { index, badBlocks }: DamagedTable): File {
  const read = (into: Uint8Array, position: number): number => {
    let done = 0;
    for (const block of badBlocks) {
      const start = index!.offsetOf(block) - position;
      const end = Math.min(into.length, start + index!.storedBytesOf(block));
      if (end <= Math.max(0, start)) continue;
      if (start > done) file.read(into.subarray(done, start), position + done);
      into.fill(0, Math.max(0, start), end);
      done = end;
    }
    return done + file.read(into.subarray(done), position + done);
  };
  return {
    path: file.path,
    read,
    readAsync: async (into, position) => read(into, position),
    write: (bytes, position) => file.write(bytes, position),
    sync: () => file.sync(),
    syncAsync: () => file.syncAsync(),
    size: () => file.size(),
    truncate: (bytes) => file.truncate(bytes),
    close: () => file.close(),
  };
}
