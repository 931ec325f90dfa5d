/** What one small request may cost the server: memory, and the time in which it serves nobody else. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { readFileSync, writeFileSync } from "node:fs";
import { ManagedDkv } from "../support/managed-dkv.ts";
import { askValue, RawConnection, type ReplyValue } from "../support/raw-connection.ts";

const OPERATIONS: Record<string, (a: number, b: number) => number> = {
  AND: (a, b) => a & b,
  OR: (a, b) => a | b,
  XOR: (a, b) => a ^ b,
};
const TIMEOUT_MS = 60_000;
const MIB = 1024 * 1024;
let dkv: ManagedDkv;
let client: RawConnection;

beforeAll(async () => {
  dkv = await ManagedDkv.start(["--maxmemory", "512mb", "--appendfsync", "no"]);
  client = await RawConnection.open(dkv.port);
}, TIMEOUT_MS);
afterAll(() => dkv.dispose());

const ask = (...words: string[]) => askValue(client, ...words);

/** Bytes by which the server's memory was larger while `action` ran than before. */
async function peakOf(action: () => Promise<void>): Promise<number> {
  const before = await dkv.residentBytes();
  writeFileSync(`/proc/${dkv.pid}/clear_refs`, "5");
  await action();
  const status = readFileSync(`/proc/${dkv.pid}/status`, "latin1");
  return Number(/VmHWM:\s*(\d+)/.exec(status)![1]) * 1024 - before;
}

test(
  "LCS of a large value and a short one takes little memory, and none for an empty one",
  async () => {
    const large = `${"x".repeat(30 * MIB)}ab`;
    expect(await ask("SET", "large", large)).toBe("OK");
    expect(await ask("SET", "one", "a")).toBe("OK");
    const ofEmpty = await peakOf(async () => {
      for (const keys of [
        ["large", "none"],
        ["none", "large"],
      ]) {
        expect(await ask("LCS", ...keys)).toBe("");
        expect(await ask("LCS", ...keys, "LEN")).toBe(0);
        expect(await ask("LCS", ...keys, "IDX")).toEqual(["matches", [], "len", 0]);
      }
    });
    expect(ofEmpty).toBeLessThan(16 * MIB);
    const at = 30 * MIB;
    const ofOne = await peakOf(async () => {
      expect(await ask("LCS", "large", "one")).toBe("a");
      const match = [
        [at, at],
        [0, 0],
      ];
      expect(await ask("LCS", "large", "one", "IDX")).toEqual(["matches", [match], "len", 1]);
      expect(await ask("LCS", "one", "large", "IDX")).toEqual([
        "matches",
        [match.toReversed()],
        "len",
        1,
      ]);
    });
    expect(ofOne).toBeLessThan(7 * large.length);
  },
  TIMEOUT_MS,
);

test(
  "BITOP of many sources takes memory for one slice, also in a transaction that has written",
  async () => {
    expect(await ask("SET", "digits", "0123456789")).toBe("OK");
    const sources = new Array<string>(140_000).fill("digits");
    for (let i = 0; i < 2000; i++) sources[i * 70] = `none${i}`;
    const peak = await peakOf(async () => {
      expect(await ask("BITOP", "OR", "result", ...sources)).toBe(10);
      expect(await ask("GET", "result")).toBe("0123456789");
      expect(await ask("MULTI")).toBe("OK");
      expect(await ask("SET", "other", "1")).toBe("QUEUED");
      expect(await ask("BITOP", "XOR", "result", ...sources, "digits")).toBe("QUEUED");
      expect(await ask("EXEC")).toEqual(["OK", 10]);
      expect(await ask("GET", "result")).toBe("0123456789");
    });
    expect(peak).toBeLessThan(256 * MIB);
  },
  TIMEOUT_MS,
);

/** What BITOP makes of values, as its description says. */
function combined(operation: string, values: readonly Buffer[]): Buffer {
  const result = Buffer.alloc(Math.max(...values.map((value) => value.length)));
  values[0]!.copy(result);
  if (operation === "NOT") return Buffer.from(result.map((byte) => ~byte));
  const combine = OPERATIONS[operation]!;
  for (const value of values.slice(1)) {
    const padded = Buffer.concat([value], result.length);
    for (let i = 0; i < result.length; i++) result[i] = combine(result[i]!, padded[i]!);
  }
  return result;
}

test(
  "BITOP of large values and short ones is what they make byte by byte",
  async () => {
    const lengths = { a: MIB + 5, b: 7, c: 40_000, d: MIB + 70_000, e: 100_000 };
    const values = new Map<string, Buffer>([["none", Buffer.alloc(0)]]);
    for (const [key, length] of Object.entries(lengths)) {
      const value = Buffer.alloc(length);
      for (let i = 0; i < length; i++) value[i] = Math.imul(i + length, 0x9e3779b1) >>> 24;
      values.set(key, value);
      expect(await ask("SET", key, value.toString("latin1"))).toBe("OK");
    }
    for (const words of ["a", "ab", "dca", "eaeddd", "aabb"]) {
      const keys = [...words];
      for (const operation of words.length === 1 ? ["NOT"] : ["AND", "OR", "XOR"]) {
        for (const sources of words.length === 1 ? [keys] : [keys, [...keys, "none"]]) {
          const expected = combined(
            operation,
            sources.map((key) => values.get(key)!),
          );
          expect(await ask("BITOP", operation, "result", ...sources)).toBe(expected.length);
          const result = Buffer.from(String(await ask("GET", "result")), "latin1");
          expect([operation, sources, result.equals(expected)]).toEqual([operation, sources, true]);
        }
      }
    }
  },
  TIMEOUT_MS,
);

test(
  "a command about the server costs no more when it repeats its names",
  async () => {
    const id = String(await ask("CLIENT", "ID"));
    expect(await ask("SET", "k", "v")).toBe("OK");
    const peak = await peakOf(async () => {
      for (const [words, name] of [
        [["COMMAND", "DOCS"], "set"],
        [["LATENCY", "HISTOGRAM"], "set"],
        [["CLIENT", "LIST", "ID"], id],
      ] as const) {
        const once = await ask(...words, name);
        const often = await ask(...words, ...new Array<string>(50_000).fill(name));
        expect(String(once).length).toBeGreaterThan(10);
        expect(String(often).length).toBeLessThan(2 * String(once).length);
      }
    });
    expect(peak).toBeLessThan(128 * MIB);
  },
  TIMEOUT_MS,
);

test(
  "a command about the server refuses more names than there are to ask for, and long patterns",
  async () => {
    const info = (await ask("COMMAND", "INFO", "set")) as ReplyValue[];
    const names = new Array<string>(500).fill("set");
    expect(await ask("COMMAND", "INFO", ...names)).toEqual(names.flatMap(() => info));
    const all = await ask("CONFIG", "GET", "*");
    expect(await ask("CONFIG", "GET", ...new Array<string>(5000).fill("*"))).toEqual(all);
    for (const words of [
      ["COMMAND", "INFO", ...new Array<string>(100_000).fill("cluster")],
      ["CONFIG", "GET", ...Array.from({ length: 20_000 }, (_, i) => `*${i}`)],
      ["CONFIG", "GET", `*[${"0".repeat(200_000)}]`],
      ["COMMAND", "LIST", "FILTERBY", "PATTERN", `*[${"0".repeat(200_000)}]`],
    ]) {
      expect(await ask(...words)).toBe("-ERR the names are longer than 16384 bytes");
    }
  },
  TIMEOUT_MS,
);
