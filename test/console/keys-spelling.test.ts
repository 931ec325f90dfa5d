import { describe, expect, test } from "bun:test";
import * as fc from "fast-check";
import { bytesOfText } from "../../src/console/page/bytes.ts";
import { hashOfLocation, locationOfHash } from "../../src/console/page/keys/location.ts";
import { Pager, type RowSource } from "../../src/console/page/keys/pager.ts";
import {
  escapeBytes,
  hexDump,
  indentJson,
  searchOf,
  ttlMsOf,
  unescapeBytes,
} from "../../src/console/page/keys/spelling.ts";

const TRICKY = [
  "\\",
  "\\x41",
  "x",
  "\r\n",
  "\t",
  "%41",
  "&key=",
  "\xe2\x80\xae",
  "\xef\xbb\xbf",
  "\xc3\xa9",
  "\xed\xa0\x80",
];
const anyBytes = fc.string({
  unit: fc.oneof(
    fc.constantFrom(...TRICKY),
    fc.nat(255).map((code) => String.fromCharCode(code)),
  ),
});

describe("the key browser's spelling", () => {
  test("escaped bytes come back unchanged, and have nothing that a text box alters", async () => {
    await fc.assert(
      fc.property(anyBytes, (bytes) => {
        expect(escapeBytes(bytes)).not.toMatch(/[\r\0\u202e\ufeff\ufffd]/);
        expect(unescapeBytes(escapeBytes(bytes))).toBe(bytes);
      }),
    );
    for (const text of ["\\q", "\\x4", "a\\"])
      expect(() => unescapeBytes(text)).toThrow("is no escape");
  });

  test("the URL's hash carries any key, and the empty one", async () => {
    await fc.assert(
      fc.property(anyBytes, fc.option(anyBytes, { nil: undefined }), (match, key) => {
        const at = { database: 3, match, type: "zset", key } as const;
        expect(locationOfHash(new URL(hashOfLocation(at), "http://localhost").hash)).toEqual(at);
      }),
    );
    expect(locationOfHash("#/keys?key=").key).toBe("");
    expect(locationOfHash("#/keys?db=x&type=constructor")).toEqual(locationOfHash("#/keys"));
  });

  test("a search is a pattern only with a wildcard, and always a name", () => {
    expect(searchOf("user:1")).toEqual({ pattern: undefined, names: ["user:1"] });
    expect(searchOf("a[1]")).toEqual({ pattern: "a[1]", names: ["a[1]"] });
    expect(searchOf("\\x2a\\*")).toEqual({ pattern: undefined, names: ["\\x2a\\*", "**"] });
    expect(searchOf("\\xff*").pattern).toBe("\\\xff*");
  });

  test("JSON is indented with its own digits, order and duplicates", () => {
    const json = bytesOfText('{"2":12345678901234567890, "1":[ ],"1":["é, {\\"",1.0]}');
    expect(indentJson(json)).toBe(
      '{\n  "2": 12345678901234567890,\n  "1": [],\n  "1": [\n    "é, {\\"",\n    1.0\n  ]\n}',
    );
    expect(indentJson("{broken")).toBeUndefined();
    expect(indentJson("[".repeat(1000) + "]".repeat(1000))!.length).toBeLessThan(140_000);
  });

  test("a hex dump counts from the piece's offset", () => {
    expect(hexDump("A\xff", 0x40000)).toMatch(/^00040000 {2}41 ff +A\.$/);
  });

  test("a time to live is never 0, which would delete", () => {
    const good = ["", "90", "1h 30m", "1.5s", "250ms", "2 d"];
    expect(good.map(ttlMsOf)).toEqual([undefined, 90_000, 5_400_000, 1500, 250, 172_800_000]);
    for (const bad of ["0", "0.1ms", "-5", "1x", "1e3", "1 2", "9999999999d"])
      expect(() => ttlMsOf(bad)).toThrow("above 0");
  });
});

describe("Pager", () => {
  /** A scan of the numbers below 100, ten a step, that finds the multiples of `each`. */
  const multiples = (each: number, onStep = (_at: number) => {}): RowSource<number> => ({
    first: "0",
    async step(start) {
      const at = Number(start);
      await Promise.resolve();
      onStep(at);
      const rows = Array.from({ length: 10 }, (_, index) => at + index).filter(
        (n) => n % each === 0,
      );
      return { rows, next: at < 90 ? `${at + 10}` : undefined, progress: (at + 10) / 100 };
    },
  });

  test("fills a page from several steps, and goes back to it", async () => {
    const pager = new Pager(multiples(20), 2, () => {});
    await pager.reload();
    await pager.next();
    await pager.next();
    expect(pager.state).toMatchObject({ rows: [80], next: undefined, number: 3 });
    await pager.previous();
    expect(pager.state).toMatchObject({ rows: [40, 60], number: 2, hasPrevious: true });
    await pager.first();
    expect(pager.state).toMatchObject({ rows: [0, 20], number: 1, hasPrevious: false });
  });

  test("continues after a stop and after a failure, and has each row once", async () => {
    const events = new Map<number, () => void>([
      [30, () => pager.stop()],
      [60, () => JSON.parse("")],
    ]);
    const onStep = (at: number) => {
      const event = events.get(at);
      events.delete(at);
      event?.();
    };
    const pager: Pager<number> = new Pager(multiples(25, onStep), 10, () => {});
    await pager.reload();
    expect(pager.state).toMatchObject({ status: "stopped", rows: [0, 25], progress: 0.3 });
    await pager.resume();
    expect(pager.state).toMatchObject({ status: "failed", rows: [0, 25, 50] });
    await pager.resume();
    expect(pager.state).toMatchObject({ status: "ready", rows: [0, 25, 50, 75] });
  });

  test("shows no rows of the former page when the next one fails", async () => {
    const pager = new Pager(
      multiples(1, (at) => at > 0 && JSON.parse("")),
      10,
      () => {},
    );
    await pager.reload();
    await pager.next();
    expect(pager.state).toMatchObject({ status: "failed", rows: [], hasPrevious: true });
  });
});
