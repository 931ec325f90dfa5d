/** An application's data and requests: sessions, profiles, counters, a queue, a ranking and a stream. */

import { pipeline } from "../client.ts";
import { Random, RandomPool } from "../load/random.ts";

export interface RequestMix {
  /** `get` has only the GET of a session. */
  readonly kind: "mixed" | "get";
  /** Each user has two keys and a place in the ranking. */
  readonly users: number;
  readonly connections: number;
  readonly seed: number;
}

/** Request n is the bytes from `starts[n]` to `starts[n + 1]`. It belongs to connection n % connections. */
export interface EncodedRequests {
  readonly bytes: Buffer;
  readonly starts: Uint32Array;
}

const TEXT_BYTES = 12 << 20;
let text: string | undefined;

/** Returns random letters that depend only on the arguments. */
export function textAt(place: number, length: number): string {
  if (text === undefined) {
    const bytes = Buffer.alloc(TEXT_BYTES);
    new RandomPool(TEXT_BYTES + 4, 1).fill(bytes, 0, TEXT_BYTES);
    text = bytes.toString("base64");
  }
  const start = (place * 7919) % (text.length - length);
  return text.slice(start, start + length);
}

/** Encodes a command whose arguments are separated by spaces. */
export function encodeLine(line: string): Buffer {
  const words = line.split(" ");
  let request = `*${words.length}\r\n`;
  for (const word of words) request += `$${word.length}\r\n${word}\r\n`;
  return Buffer.from(request, "latin1");
}

/** Three connections of ten write. The others only read, so a read never queues behind a write's sync. */
export function isWrite({ kind, connections }: RequestMix, request: number): boolean {
  return kind === "mixed" && ((request % connections) % 10) % 3 === 1;
}

const setSession = (user: number, place: number) =>
  `SET session:${user} ${textAt(place, 500)} EX 36000`;

function readOf(user: number, random: Random): string {
  const percent = random.below(70);
  if (percent < 45) return `GET session:${user}`;
  return percent < 65 ? `HGETALL user:${user}` : "ZREVRANGE ranking 0 9";
}

function writeOf(user: number, random: Random): string {
  const percent = random.below(30);
  const place = random.next();
  if (percent < 10) return setSession(user, place);
  if (percent < 15) return `HSET user:${user} seen ${textAt(place, 16)}`;
  if (percent < 19) return `INCR hits:${user}`;
  if (percent < 22) return `LPUSH jobs ${textAt(place, 300)}`;
  if (percent < 25) return "RPOP jobs";
  if (percent < 28) return `ZINCRBY ranking ${place % 1000} player:${user}`;
  return `XADD events MAXLEN ~ 100000 * what ${textAt(place, 100)}`;
}

export function encodeRequests(mix: RequestMix, count: number): EncodedRequests {
  const random = new Random(mix.seed);
  const starts = new Uint32Array(count + 1);
  const requests = Array.from({ length: count }, (_, at) => {
    // A tenth of the users get about half of the requests.
    const user = Math.floor(random.unit() ** 3 * mix.users);
    const choose = isWrite(mix, at) ? writeOf : readOf;
    const request = encodeLine(mix.kind === "get" ? `GET session:${user}` : choose(user, random));
    starts[at + 1] = starts[at]! + request.length;
    return request;
  });
  return { bytes: Buffer.concat(requests), starts };
}

export async function fillUsers(port: number, users: number): Promise<void> {
  const lines: ((user: number) => string)[] = [
    (user) => setSession(user, user),
    (user) =>
      `HSET user:${user} name ${textAt(user, 12)} mail ${textAt(user + users, 28)} plan free seen ${textAt(user + 2 * users, 16)}`,
    (user) => `ZADD ranking ${(user * 7919) % 100_000} player:${user}`,
  ];
  await Promise.all(lines.map((line) => pipeline(port, users, (user) => encodeLine(line(user)))));
}
