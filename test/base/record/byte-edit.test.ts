import { expect, test } from "bun:test";
import { editedLength } from "../../../src/base/record/byte-edit.ts";
import { guardOf, PatchEntries, PatchOp } from "../../../src/base/record/patch.ts";

const BASE = { bytes: Buffer.from("0123456789"), valueStart: 0, valueEnd: 10 };

test.each([
  ["a range up to the end", [12, 10, 10, 2, 7, 7], 12],
  ["a range beyond the end", [12, 0, 11, 2, 7, 7], -1],
  ["a range that lacks bytes", [12, 0, 0, 2, 7], -1],
  ["a tail beyond the base", [12, 11], -1],
  ["a tail beyond the value", [5, 6], -1],
  ["no tail", [5], -1],
  ["more bytes than a chunk", [0x81, 0x80, 2, 0], -1],
])("editedLength judges an edit with %s", (_, numbers, length) => {
  const bytes = Buffer.from([PatchOp.EDIT, ...numbers]);
  const guard = guardOf(BASE.bytes, 0, 10);
  const entry = Object.assign(new PatchEntries(), { bytes, guard, end: bytes.length });
  expect(editedLength(entry, BASE)).toBe(length);
});
