/** The ways in which editors save a text. */
import { expect, test } from "bun:test";
import { decodeText, linesOf } from "../../../src/base/disk/text-file.ts";

const TEXT = "requirepass süß\nport 7000\n";
const bigEndian = (text: string) => Buffer.from(text, "utf16le").swap16();

const SAVED: Record<string, Uint8Array> = {
  "UTF-8": Buffer.from(TEXT),
  "UTF-8 with a byte order mark": Buffer.from(`\ufeff${TEXT}`),
  "UTF-16 with a byte order mark": Buffer.from(`\ufeff${TEXT}`, "utf16le"),
  "UTF-16 without one": Buffer.from(TEXT, "utf16le"),
  "UTF-16, big endian": bigEndian(`\ufeff${TEXT}`),
  "UTF-16, big endian, without a byte order mark": bigEndian(TEXT),
  "Windows-1252": Buffer.from(TEXT, "latin1"),
};

for (const [name, bytes] of Object.entries(SAVED)) {
  test(`decodeText reads ${name}`, () => {
    expect(decodeText(bytes)).toBe(TEXT);
  });
}

test("decodeText takes an empty file, and one byte", () => {
  expect(decodeText(new Uint8Array(0))).toBe("");
  expect(decodeText(Buffer.from("x"))).toBe("x");
});

test("decodeText reads random bytes as UTF-8, as far as they are", () => {
  expect(decodeText(Uint8Array.of(0x61, 0x01, 0xe4, 0x62))).toBe("a\u0001\ufffdb");
});

test("linesOf ends lines as every system does", () => {
  expect(linesOf("a\r\nb\rc\n\nd")).toEqual(["a", "b", "c", "", "d"]);
});
