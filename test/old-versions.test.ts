/** The source names a version before OLDEST_PEER only where it reads the data of one. */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { isTooOld } from "../src/base/oldest-peer.ts";

const SOURCE = join(import.meta.dirname, "../src");

const READERS = [
  "base/record/formats.ts",
  "rdb/rdb-stream.ts",
  "search/index/check-indexes.ts",
  "store/check/checked-table.ts",
  "store/check/findings.ts",
  "store/directory/stamps.ts",
  "store/directory/users-file.ts",
  "store/records/long-keys.ts",
  "store/repair/given-up.ts",
  "store/types/collections/long-strings.ts",
  "store/types/series/series-root.ts",
  "store/types/streams/groups.ts",
];
/** COMMAND DOCS tells since when a command exists, and a library of Lua has a version of its own. */
const REPLIES = ["execution/lua/libraries/cmsgpack.ts", "execution/table/own-commands.ts"];

/** Three numbers that are no part of an address; or two after a word that makes them a version. */
const VERSION =
  /(?<![\d.])0\.\d+\.\d+(?!\.?\d)|(?<=\b(?:dkv|versions?|since|before|nodes? of|older than) )0\.\d+(?!\.?\d)/gi;

function oldVersionsIn(text: string): string[] {
  return (text.match(VERSION) ?? []).filter((found) =>
    isTooOld(found.split(".").length === 2 ? `${found}.0` : found),
  );
}

test("versions are told from addresses and fractions", () => {
  const text = 'A node of 0.4 or "0.13.0". dkv 0.14.0 takes 0.5 ms at 127.0.0.1, since 0.11.';
  expect(oldVersionsIn(text)).toEqual(["0.4", "0.13.0", "0.11"]);
});

test("only the readers of old data name a version that is too old for a peer", () => {
  const naming = [...new Bun.Glob("**/*.{ts,tsx}").scanSync(SOURCE)].filter(
    (path) => oldVersionsIn(readFileSync(join(SOURCE, path), "utf8")).length > 0,
  );
  expect(naming.toSorted()).toEqual([...READERS, ...REPLIES].toSorted());
});
