/** A parser may give its bytes back at any moment. RequestEnd then has to tell when that parser could continue. */
import { expect, test } from "bun:test";
import { Request } from "../../src/resp/request.ts";
import { encodeCommand } from "../../src/resp/request-encoder.ts";
import { ParseStatus, RequestParser } from "../../src/resp/request-parser.ts";
import { SimRandom } from "../sim/random.ts";

const LIMITS = { bulkBytesMax: 1 << 24, requestBytesMax: 1 << 24 };
const NOISE = Buffer.from("*2\r\n$5\r\n0123456".repeat(80_000));
const arrived = (bytes, length) => ({
  length,
  peek: (offset) => bytes.subarray(offset, Math.min(length, offset + 3)),
});

/** Returns a request, and a parser that has got `cut` bytes of it after a PING. */
function begin(random) {
  const word = () =>
    NOISE.subarray(0, random.chance(0.05) ? 1_100_000 : random.magnitude(1, 300) - 1);
  const bytes = encodeCommand(Array.from({ length: random.between(1, 9) }, word));
  const cut = bytes.length - random.magnitude(1, bytes.length - 4);
  const input = Buffer.concat([encodeCommand(["PING"]), bytes.subarray(0, cut)]);
  const parser = new RequestParser(LIMITS);
  for (let at = 0, end = 0; at < input.length; at = end) {
    end += random.magnitude(1, 3_000_000);
    parser.feed(Buffer.from(input.subarray(at, end)));
    while (parser.next(new Request()) === ParseStatus.COMPLETE);
  }
  return { bytes, cut, parser };
}

test("RequestParser gives back an unfinished request as it came, and RequestEnd finds its last byte", () => {
  for (let seed = 1; seed <= 400; seed++) {
    const { bytes, cut, parser } = begin(new SimRandom(seed));
    const end = parser.awaitedEnd;
    const isSame = Buffer.concat(parser.takeBack(true)).equals(bytes.subarray(0, cut));
    const found = [cut, bytes.length - 1, bytes.length].map((length) =>
      end.isWithin(arrived(bytes, length), Infinity),
    );
    expect({ seed, isSame, found }).toEqual({ seed, isSame: true, found: [false, false, true] });
  }
});

test("RequestEnd never waits for more of a damaged request that a parser would run", () => {
  for (let seed = 1; seed <= 400; seed++) {
    const random = new SimRandom(seed);
    const { bytes, cut, parser } = begin(random);
    const end = parser.awaitedEnd;
    bytes[cut + random.below(bytes.length - cut)] = random.pick([...Buffer.from("$\r\n-09x")]);
    parser.feed(Buffer.from(bytes.subarray(cut)));
    const runs = parser.next(new Request()) === ParseStatus.COMPLETE;
    const isMissed = !end.isWithin(arrived(bytes, bytes.length), 1 << 24) && runs;
    expect({ seed, isMissed }).toEqual({ seed, isMissed: false });
  }
});

test.each(["x", "$1x", "$2000", "$999\r\n"])(
  "RequestEnd leaves %j to the parser at once",
  (line) => {
    const parser = new RequestParser(LIMITS);
    parser.feed(Buffer.from("*2\r\n"));
    parser.next(new Request());
    const bytes = Buffer.from(`*2\r\n${line}`);
    expect(parser.awaitedEnd.isWithin(arrived(bytes, bytes.length), 1000)).toBe(true);
  },
);
