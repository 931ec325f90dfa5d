/** Name blocks and compression of single tables. */
import { expect, test } from "bun:test";
import { xxh64 } from "../../../src/base/bytes/checksum.ts";
import { CorruptionError } from "../../../src/base/errors.ts";
import { NAMES_FORMAT } from "../../../src/base/record/formats.ts";
import { BLOCK_TRAILER_BYTES, sealBlock } from "../../../src/lsm/table/block.ts";
import {
  type Compression,
  decodeFooter,
  FOOTER_BYTES,
} from "../../../src/lsm/table/table-format.ts";
import { TableLayout } from "../../../src/lsm/table/table-layout.ts";
import { VerifiedTableBytes } from "../../../src/lsm/table/verified-bytes.ts";
import { checkTable } from "../../support/checked-table.ts";
import {
  buildTable,
  collect,
  openTable,
  plain,
  positionOfPlain,
  randomRecords,
  seededRandom,
} from "../table-support.ts";

const format = NAMES_FORMAT;
const NAMES = { readAheadBytes: 0, useCache: true, names: { sieve: undefined } };
const random = seededRandom(1);
const noise = () => String.fromCharCode(...Array.from({ length: 1000 }, () => random(128)));
const text = () => "text ".repeat(200);
const recordsOf = (valueAt: (at: number) => string, length = 100) =>
  Array.from({ length }, (_, at) =>
    plain({ hash: at * 5000, key: `key-${at}`, value: valueAt(at) }),
  );

test.each(["none", "lz4", "zstd"] as const)(
  "name blocks have each key and no value, from any position (%s)",
  (compression) => {
    const records = randomRecords(3, 600).map((each) =>
      each.value.startsWith("v") ? { ...each, value: text() } : each,
    );
    const reader = openTable(buildTable(records, { format, compression, blockBytes: 512 }).file);
    const names = records
      .filter(({ subKey }) => subKey === "")
      .map((each) => ({ ...each, value: "" }));
    expect(collect(reader.iterator({ ...NAMES, names: undefined }))).toEqual(records);
    for (let at = 0; at < names.length; at += 17) {
      const from = positionOfPlain(names[at]!) + (at % 2);
      expect(collect(reader.iterator(NAMES), from)).toEqual(
        names.filter((each) => positionOfPlain(each) >= from),
      );
    }
  },
);

test("the format with names and LZ4 is what 0.8.0 wrote", () => {
  const { file } = buildTable(recordsOf(text), { format, compression: "lz4" });
  expect(xxh64(file.bytes).toString(16)).toMatchInlineSnapshot(`"2141cb5b7f735d14"`);
});

test("a table that begins with many short values has no name blocks, whatever follows", () => {
  for (const length of [100, 3000]) {
    const { file } = buildTable(
      recordsOf((at) => (at < 2000 ? "1" : text()), length),
      { format },
    );
    expect(openTable(file).hasNameBlocks).toBe(false);
  }
});

test("LZ4 leaves noise as it is, and notices text after it", () => {
  const savedOf = (valueAt: (at: number) => string) =>
    buildTable(recordsOf(valueAt, 600), { format, compression: "lz4" }).properties.savedBytes;
  expect(savedOf(noise)).toBe(0);
  expect(savedOf((at) => (at < 200 ? noise() : text()))).toBeGreaterThan(300_000);
});

test("a scan, a copy and the check find damage in a name block", () => {
  const { file, properties } = buildTable(recordsOf(text), { format });
  const { fileBytes, dataBytes, blockCount } = properties;
  const found = () => checkTable(file, properties).damage.map(({ message }) => message);
  expect(found()).toEqual([]);
  file.bytes[Buffer.from(file.bytes).indexOf("key-7", dataBytes)]! ^= 1;
  expect(() => collect(openTable(file).iterator(NAMES))).toThrow(CorruptionError);
  expect(() => new VerifiedTableBytes(file, fileBytes).read(new Uint8Array(fileBytes), 0)).toThrow(
    CorruptionError,
  );
  expect(found()).toEqual(["block checksum mismatch"]);

  const { fingerprints } = decodeFooter(file.bytes.subarray(-FOOTER_BYTES), file.path, fileBytes);
  const block = file.bytes.subarray(dataBytes, fingerprints.offset);
  sealBlock(block, blockCount, block.length - BLOCK_TRAILER_BYTES, "none");
  expect(found()).toEqual(["a name block differs from its keys"]);
});

test.each([100, 5000, 30_000])(
  "a scrub in pieces of %d bytes reads no block twice, and finds a wrong bit anywhere",
  (pieceBytes) => {
    const { file, properties } = buildTable(recordsOf(text), { format });
    const { fileBytes } = properties;
    const { index } = decodeFooter(file.bytes.subarray(-FOOTER_BYTES), file.path, fileBytes);
    let readBytes = 0;
    const read = (into, at) => {
      readBytes += into.length;
      return file.read(into, at);
    };
    const scrub = (start, end) => {
      const bytes = new VerifiedTableBytes({ path: file.path, read }, fileBytes);
      return [...bytes.verifyRange(start, end, new Uint8Array(pieceBytes))];
    };
    expect(Math.max(...scrub(0, fileBytes))).toBeLessThanOrEqual(pieceBytes);
    expect(readBytes).toBe(fileBytes + index.bytes + FOOTER_BYTES);
    // The places are denser towards the end, where the parts are short.
    for (let back = 1; back <= fileBytes; back += Math.ceil(back / 10)) {
      const at = fileBytes - back;
      file.bytes[at] ^= 1;
      expect(() => scrub(0, at + 1)).toThrow(CorruptionError);
      expect(() => scrub(at, fileBytes)).toThrow(CorruptionError);
      file.bytes[at] ^= 1;
    }
  },
);

test.each([
  ["text 1 none", "6 lz4", 6, false],
  ["text 1 zstd", "6 lz4", 6, false],
  ["text 1 zstd", "6 none", 6, true],
  ["text 1 none", "6 zstd", 6, true],
  ["noise 1 none", "7 none", 6, true],
  ["text 7 none", "7 lz4", 0, false],
  ["text 7 none", "7 lz4", 5, true],
  ["noise 7 none", "7 lz4", 6, false],
  ["noise 7 lz4", "7 none", 6, false],
  ["text 7 lz4", "7 none", 5, true],
  ["text 7 zstd", "7 lz4", 6, true],
  ["text 7 none", "7 zstd", 5, false],
  ["noise 7 lz4", "7 zstd", 6, true],
])(
  "a table (%s) under the settings (%s) in level %d is outdated: %p",
  (table, settings, level, isOutdated) => {
    const [content, written, compression] = table.split(" ") as [string, string, Compression];
    const [logFormat, setting] = settings.split(" ") as [string, Compression];
    const records = recordsOf(content === "text" ? text : noise, 10);
    const layout = new TableLayout(() => setting, []);
    layout.follow(Number(logFormat));
    const old = buildTable(records, { format: Number(written), compression });
    expect(layout.isOutdated(old.properties, level)).toBe(isOutdated);
    const rewritten = buildTable(records, {
      format: layout.format,
      compression: layout.compressionOf(level),
    });
    expect(layout.isOutdated(rewritten.properties, level)).toBe(false);
  },
);
