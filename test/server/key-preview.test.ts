import { expect, test } from "bun:test";
import { KeyPreview } from "../../src/server/key-preview.ts";
import { seededRandom } from "../support/crash-states.ts";
import { encodeRequest } from "../support/raw-connection.ts";

/** The keys that a preview of `chunks` fetches. */
function keysOf(chunks: readonly Uint8Array[]): string[] {
  const bytes = Buffer.concat(chunks);
  const keys: string[] = [];
  const preview = new KeyPreview(({ starts, ends, count }) => {
    for (let i = 0; i < count; i++) keys.push(bytes.toString("latin1", starts[i], ends[i]));
  });
  let start = 0;
  for (const { length } of chunks) {
    preview.add(bytes, start, start + length);
    start += length;
  }
  preview.finish();
  return keys;
}

test("KeyPreview finds the first key of each chunk, and passes over chunks without one", () => {
  const chunks = [
    encodeRequest(["GET", "short"]),
    encodeRequest(["PING"]),
    Buffer.from("GET inline\r\n"),
    encodeRequest(["GET", "k".repeat(100)]),
    encodeRequest(["GET", "incomplete"]).subarray(0, -5),
    encodeRequest(["INCRBYFLOAT", "a key of 17 bytes", "1"]),
  ];
  expect(keysOf(chunks)).toEqual(["short", "a key of 17 bytes"]);
});

test("KeyPreview takes no more keys than the memtable fetches at once", () => {
  expect(keysOf(new Array<Uint8Array>(200).fill(encodeRequest(["GET", "key"])))).toHaveLength(64);
});

test("KeyPreview stays within a chunk whatever its bytes are (seed 1)", () => {
  const random = seededRandom(1);
  const pick = (count: number) => Math.floor(random() * count);
  const keys = Array.from({ length: 2000 }, () => {
    const chunk = encodeRequest(["SET", "k".repeat(pick(30)), "value"]);
    chunk[pick(chunk.length)] = "0123456789\r\n*$\0".charCodeAt(pick(15));
    const cut = chunk.subarray(0, 1 + pick(chunk.length));
    return keysOf([cut, Buffer.alloc(100, "!"), encodeRequest(["GET", "last"])]);
  }).flat();
  expect(keys.length).toBeGreaterThan(100);
  expect(keys.filter((key) => key.includes("!"))).toEqual([]);
});
