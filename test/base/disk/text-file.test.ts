/** The ways in which editors save a text. */
import { expect, test } from "bun:test";
import { decodeText, linesOf, NOT_TEXT, requireText } from "../../../src/base/disk/text-file.ts";

const TEXT = "requirepass süß\nport 7000\n";
const bigEndian = (text: string) => Buffer.from(text, "utf16le").swap16();

const SAVED: Record<string, Uint8Array> = {
  "UTF-8": Buffer.from(TEXT),
  "UTF-8 with a byte order mark": Buffer.from(`\ufeff${TEXT}`),
  "UTF-16 with a byte order mark": Buffer.from(`\ufeff${TEXT}`, "utf16le"),
  "UTF-16, big endian": bigEndian(`\ufeff${TEXT}`),
};

for (const [name, bytes] of Object.entries(SAVED)) {
  test(`decodeText reads ${name}`, () => {
    expect(requireText(decodeText(bytes), "f")).toBe(TEXT);
  });
}

test("decodeText takes an empty file, and one byte", () => {
  expect(decodeText(new Uint8Array(0))).toBe("");
  expect(decodeText(Buffer.from("x"))).toBe("x");
});

test.each([
  ["UTF-16 without a byte order mark", Buffer.from("port 1", "utf16le"), 1],
  ["the same, big endian", bigEndian("port 1"), 1],
  ["UTF-16 that is cut short", Buffer.from("\ufeffa\nb", "utf16le").subarray(0, -1), 2],
  ["Windows-1252", Buffer.from(`port 1\r\n${TEXT}`, "latin1"), 2],
  ["random bytes", Uint8Array.of(0x61, 0x01, 0xe4, 0x62), 1],
])("requireText refuses %s, with file and line", (_, bytes, line) => {
  expect(() => requireText(decodeText(bytes), "f")).toThrow(new Error(`f:${line}: ${NOT_TEXT}`));
});

test("linesOf ends lines as every system does", () => {
  expect(linesOf("a\r\nb\rc\n\nd")).toEqual(["a", "b", "c", "", "d"]);
});
