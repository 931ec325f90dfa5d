/** Requests that are passed on are, byte for byte, what a client would send. */
import { expect, test } from "bun:test";
import { Request } from "../../src/resp/request.ts";
import {
  encodeCommand,
  encodeLatin1,
  encodePieces,
  encodeRequest,
  encodeWords,
  moveRequest,
} from "../../src/resp/request-encoder.ts";
import { SimRandom } from "../sim/random.ts";

const SEED = Number(process.env["DKV_FUZZ_SEED"] ?? 1);

test("small requests are encoded as their words are", () => {
  for (let seed = SEED; seed < SEED + 200; seed++) {
    const random = new SimRandom(seed);
    const longest = [9, 10, 99, 100, 20_000][random.below(5)]!;
    const words = Array.from({ length: 1 + random.below(12) }, (_, i) =>
      String.fromCharCode(97 + i).repeat(random.below(2) * random.below(longest + 1)),
    );
    const request = new Request();
    request.bytes = Buffer.from(`-${words.join("-")}`);
    request.count = words.length;
    let at = 1;
    for (const [index, word] of words.entries()) {
      request.starts[index] = at;
      request.ends[index] = at + word.length;
      at += word.length + 1;
    }
    const encoded = Buffer.concat(encodeRequest(request)).toString();
    expect({ seed, encoded }).toEqual({ seed, encoded: encodeWords(...words).toString() });
  }
});

test("a binary key keeps each byte, as bytes, in pieces and as latin1", () => {
  const key = Buffer.from(Array.from({ length: 256 }, (_, byte) => byte));
  const text = key.toString("latin1");
  const expected = `*4\r\n$3\r\nDEL\r\n$256\r\n${text}\r\n$0\r\n\r\n$1\r\nk\r\n`;
  const pieces = encodePieces(["DEL", [key.subarray(0, 200), key.subarray(200)], [], "k"]);
  expect(Buffer.concat(pieces).toString("latin1")).toBe(expected);
  expect(encodeWords("DEL", key, new Uint8Array(0), "k").toString("latin1")).toBe(expected);
  expect(encodeLatin1(["DEL", text, "", "k"])).toBe(expected);
});

test("encodeCommand sends strings as UTF-8, also beside bytes", () => {
  expect(encodeCommand(["é", Uint8Array.of(0xe9), "é"]).toString("latin1")).toBe(
    "*3\r\n$2\r\n\xc3\xa9\r\n$1\r\n\xe9\r\n$2\r\n\xc3\xa9\r\n",
  );
});

test("moveRequest gives up the pages of a long request, and none of its neighbours", () => {
  const words = Array.from({ length: 7000 }, (_, index) => `${index}`.padEnd(1000, "v"));
  const neighbour = "n".repeat(10_000);
  const request = new Request();
  request.bytes = Buffer.from(neighbour + words.join("") + neighbour);
  request.reserve(words.length);
  request.count = words.length;
  for (const index of words.keys()) {
    request.starts[index] = neighbour.length + 1000 * index;
    request.ends[index] = request.starts[index] + 1000;
  }
  const target = Buffer.alloc(8 << 20);
  const end = moveRequest(request, target, 3);
  expect(target.subarray(3, end).equals(encodeCommand(words))).toBe(true);
  const left = request.bytes.toString("latin1").replace(/\0+/g, "");
  expect(left.length).toBeLessThan(1 << 20);
  expect(left.startsWith(neighbour) && left.endsWith(neighbour)).toBe(true);
});
