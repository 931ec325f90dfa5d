/**
 * A connection of the HTTP port on random pipelines. Valid requests reach the route as they were sent. Damaged ones get whole
 * answers, and the same ones however the input is cut and however little the socket takes.
 * Cases: DKV_FUZZ_RUNS (default 300); a failure prints its seed.
 */
import { expect, test } from "bun:test";
import type { Socket } from "bun";
import { decodeKey } from "../../src/http/kv-interface.ts";
import { HEAD_BYTES_MAX, HttpConnection } from "../../src/http/wire/http-connection.ts";
import { seededRandom } from "../lsm/table-support.ts";
import { SimulatedClock } from "../support/simulated-clock.ts";

const CASES = Number(process.env["DKV_FUZZ_RUNS"] ?? 300);
const SEED = Number(process.env["DKV_FUZZ_SEED"] ?? 1);
const TIMEOUT_MS = 3_600_000;
const STEPS_MAX = 100_000;

/** The route answers DELETE before its body, and streams its answer to PUT. */
const METHODS = ["GET", "PUT", "POST", "DELETE"];
const FIELDS = ["Accept: */*", "x-a:", "Expect: 100-continue", "Cookie:\t\xe9 ", "TE: a"];
const BODIES = ["", "a", "\r\n\r\n", "\n\n", "GET /inner HTTP/1.1\r\nHost: a\r\n\r\n", "\0\xff"];
const DAMAGE = [
  ...["\r", "\n", "\r\n", "\r\n\r\n", " ", "\0", ":", "%", "/../", "//", "?", "http://a", "9"],
  ...["\r\nContent-Length: 3", "\r\nTransfer-Encoding: chunked", "\r\nConnection: close"],
];

type Random = (bound: number) => number;

const pick = <Item>(random: Random, items: readonly Item[]) => items[random(items.length)]!;

/** Returns a request, and the answer that the route gives to it. */
function randomRequest(random: Random): [request: string, answer: string] {
  const method = pick(random, METHODS);
  const bytes = Array.from({ length: random(6) }, () => 0x21 + random(0xdf));
  const path = `/k${String.fromCharCode(...bytes).replace(/[%/]/g, "")}`;
  const body = pick(random, BODIES).repeat(random(20) === 0 ? 10_000 : 1);
  const fields = ["Host: a", ...FIELDS.filter(() => random(3) === 0)];
  if (body !== "" || random(2) === 0) fields.push(`content-LENGTH: ${body.length}`);
  const encoded = path.replace(/[\x7f-\xff]/g, (byte) => `%${byte.charCodeAt(0).toString(16)}`);
  const head = [`${method} ${encoded} HTTP/1.1`, ...fields].join("\r\n");
  const read = method.startsWith("P") ? body : "";
  return [`${pick(random, ["", "\r\n"])}${head}\r\n\r\n${body}`, `200 ${method} ${path} ${read}`];
}

function damage(random: Random, input: string): string {
  const at = random(input.length + 1);
  if (random(20) === 0) return input.slice(0, at) + "A".repeat(HEAD_BYTES_MAX) + input.slice(at);
  const added = random(3) === 0 ? String.fromCharCode(random(256)) : pick(random, DAMAGE);
  return input.slice(0, at) + added + input.slice(at + random(3));
}

async function echo(path: string, request: Request): Promise<Response> {
  const start = `${request.method} ${decodeKey(path)?.toString("latin1")} `;
  const bytes = Buffer.concat([Buffer.from(start, "latin1"), await request.bytes()]);
  if (request.method !== "PUT") return new Response(bytes);
  return new Response(new Blob([bytes]).stream(), {
    headers: { "content-length": `${bytes.length}` },
  });
}

/** Returns the status of each answer, with the body if the route has made it. Throws unless all answers are whole. */
function answersOf(output: string): string[] {
  const answers: string[] = [];
  const head = /HTTP\/1\.1 (\d{3}) [^\r\n]+\r\n((?:[\w-]+: [^\r\n]*\r\n)*)\r\n/y;
  for (let at = 0; at < output.length;) {
    head.lastIndex = at;
    const [, status, fields] = head.exec(output)!;
    at = head.lastIndex + Number(/^content-length: (\d+)/m.exec(fields!)?.[1] ?? 0);
    expect(at).toBeLessThanOrEqual(output.length);
    if (status === "200") answers.push(`200 ${output.slice(head.lastIndex, at)}`);
    // A head that is both too long and malformed gets either status, by the cut.
    else if (status !== "100") answers.push(status === "431" ? "400" : status!);
  }
  return answers;
}

/** Returns the answers. `share` says how many of some bytes arrive, or are taken, at once. */
async function converse(text: string, share: (bytes: number) => number): Promise<string[]> {
  const input = Buffer.from(text, "latin1");
  const clock = new SimulatedClock(0);
  const errors: Error[] = [];
  const state = { output: "", isPaused: false, isBlocked: false };
  const socket = {
    write(bytes: Uint8Array, start: number, count: number) {
      const taken = state.isBlocked ? 0 : share(count);
      state.output += Buffer.from(bytes.subarray(start, start + taken)).toString("latin1");
      state.isBlocked = taken < count;
      return taken;
    },
    pause: () => Object.assign(state, { isPaused: true }),
    resume: () => Object.assign(state, { isPaused: false }),
    shutdown: () => undefined,
    close: () => undefined,
    terminate: () => errors.push(new Error("the connection was reset")),
  };
  const connection = new HttpConnection(socket as unknown as Socket<unknown>, {
    clock,
    routes: { headers: {}, answer: echo, onError: (error) => errors.push(error) },
    onAnswering: () => undefined,
    onClosed: () => undefined,
  });
  for (let at = 0, step = 0; ; step++) {
    if (step === STEPS_MAX) throw new Error("the connection takes no more input");
    await new Promise(setImmediate);
    // A socket of the runtime may deliver a chunk after pause().
    if (at < input.length && (!state.isPaused || share(1) === 0)) {
      const end = at + 1 + share(input.length - at - 1);
      connection.onData(Buffer.from(input.subarray(at, end)));
      at = end;
    } else if (state.isBlocked) {
      state.isBlocked = false;
      connection.onDrain();
    } else if (!clock.runImmediates() && at === input.length) break;
  }
  expect(errors).toEqual([]);
  return answersOf(state.output);
}

const cutBy = (random: Random) => (bytes: number) =>
  Math.min(bytes, random(2 ** random(bytes > 5000 ? 20 : 10) + 1));

test(
  `a connection of the HTTP port passes on valid requests as they were sent (DKV_FUZZ_SEED=${SEED})`,
  async () => {
    for (let index = 0; index < CASES; index++) {
      const random = seededRandom((SEED + index * 7919) | 0);
      const pairs = Array.from({ length: random(24) }, () => randomRequest(random));
      const answers = await converse(pairs.map(([request]) => request).join(""), cutBy(random));
      expect(answers, `case ${index}`).toEqual(pairs.map(([, answer]) => answer));
    }
  },
  TIMEOUT_MS,
);

test(
  `a connection of the HTTP port answers damaged requests alike, however they are cut (DKV_FUZZ_SEED=${SEED})`,
  async () => {
    let refusals = 0;
    for (let index = 0; index < CASES; index++) {
      const random = seededRandom((SEED + index * 7919) | 0);
      let input = Array.from({ length: 1 + random(4) }, () => randomRequest(random)[0]).join("");
      do input = damage(random, input);
      while (random(2) === 0);
      const whole = await converse(input, (bytes) => bytes);
      expect(await converse(input, cutBy(random)), `case ${index}`).toEqual(whole);
      const firstRefusal = whole.findIndex((answer) => !answer.startsWith("200"));
      expect([-1, whole.length - 1], `case ${index}`).toContain(firstRefusal);
      if (firstRefusal >= 0) refusals++;
    }
    expect(refusals).toBeGreaterThanOrEqual(Math.floor(CASES / 20));
  },
  TIMEOUT_MS,
);
