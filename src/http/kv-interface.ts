/**
 * Values over HTTP: /kv/<key>. The key is percent-encoded, so it can have any bytes.
 *
 *     GET     200 with the value, and X-TTL-Milliseconds if the key expires; 404 if it does not exist
 *     HEAD    as GET, without the value
 *     PUT     204. The body is the value. X-TTL-Seconds or X-TTL-Milliseconds set the time to live.
 *             "If-None-Match: *" requires a new key, "If-Match: *" one that exists; else the answer is 412.
 *     POST    as PUT
 *     DELETE  204; 404 if the key does not exist. "If-Match: *" is accepted, and makes no difference.
 *
 * A LocalClient runs each request as one command, or as a pipeline of two, so the promises for commands hold here, too.
 * Long bodies are streamed in both directions, no faster than the receiver takes them.
 */
import { encodeWords } from "../resp/request-encoder.ts";
import type { LocalClient } from "../server/local-client.ts";
import { NoReply, ReplyStream } from "./reply-stream.ts";
import { errorResponse, textResponse } from "./text-response.ts";

/** Longer values are streamed. */
const WHOLE_BYTES_MAX = 64 * 1024;
const CRLF = Buffer.from("\r\n");
const BINARY = { "content-type": "application/octet-stream" };
const METHODS = "GET, HEAD, PUT, POST, DELETE";
const NO_SUCH_KEY = "ERR no such key";
const LENGTH_MISSING = "ERR the body has no Content-Length: send it without chunked encoding";
const NO_TAGS = "ERR values have no entity tags: use * with If-Match and If-None-Match";
const NO_OUTCOME =
  "UNKNOWN the request was cut off, and may have been carried out: read the key to find out";
const PERCENT = 0x25;

export interface KvRequest {
  readonly request: Request;
  readonly key: Buffer;
  readonly client: LocalClient;
  readonly valueBytesMax: number;
}

/** Returns the bytes of a percent-encoded key, or undefined if the encoding is not valid. */
export function decodeKey(text: string): Buffer | undefined {
  const source = Buffer.from(text);
  const key = Buffer.alloc(source.length);
  let length = 0;
  for (let at = 0; at < source.length; at++) {
    let byte = source[at]!;
    if (byte === PERCENT) {
      const digits = source.toString("latin1", at + 1, at + 3);
      if (!/^[0-9A-Fa-f]{2}$/.test(digits)) return undefined;
      byte = Number.parseInt(digits, 16);
      at += 2;
    }
    key[length++] = byte;
  }
  return key.subarray(0, length);
}

function bulk(bytes: Uint8Array | string): Buffer {
  const content = typeof bytes === "string" ? Buffer.from(bytes) : bytes;
  return Buffer.concat([Buffer.from(`$${content.length}\r\n`), content, CRLF]);
}

/** Answers a request. Closes its LocalClient after the answer, or when the caller disconnects. */
export async function serveKv(parts: KvRequest): Promise<Response> {
  const { client } = parts;
  parts.request.signal.addEventListener("abort", () => client.close());
  let answer: Answer = textResponse(500, "ERR internal error");
  try {
    answer = await respond(parts);
  } catch (error) {
    // If the caller has disconnected, any error is expected, and the answer is never read.
    if (!(error instanceof NoReply) && !parts.request.signal.aborted) throw error;
    answer = errorResponse(NO_OUTCOME);
  } finally {
    if (!(answer instanceof LongValue)) client.close();
  }
  return answer instanceof LongValue ? answer.response() : answer;
}

type Answer = Response | LongValue;

function respond(parts: KvRequest): Promise<Answer> | Answer {
  switch (parts.request.method) {
    case "GET":
      return get(parts);
    case "HEAD":
      return head(parts);
    case "PUT":
    case "POST":
      return put(parts);
    case "DELETE":
      return remove(parts);
    default:
      return textResponse(405, `ERR use ${METHODS}`, { allow: METHODS });
  }
}

/** Returns the number in the next reply, or the HTTP response if the reply is an error. */
async function integer(replies: ReplyStream): Promise<number | Response> {
  const line = await replies.line();
  return line.startsWith("-") ? errorResponse(line.slice(1)) : Number(line.slice(1));
}

function ttlHeaders(ttlMs: number): Record<string, string> {
  return ttlMs < 0 ? { ...BINARY } : { ...BINARY, "x-ttl-milliseconds": `${ttlMs}` };
}

async function get({ client, key }: KvRequest): Promise<Answer> {
  await client.send(Buffer.concat([encodeWords("PTTL", key), encodeWords("GET", key)]));
  const replies = new ReplyStream(client);
  const ttlMs = await integer(replies);
  if (typeof ttlMs !== "number") return ttlMs;
  const length = await integer(replies);
  if (typeof length !== "number") return length;
  if (length < 0) return textResponse(404, NO_SUCH_KEY);
  const headers = ttlHeaders(ttlMs);
  if (length > WHOLE_BYTES_MAX) return new LongValue(client, replies, length, headers);
  const pieces: Buffer[] = [];
  for (let left = length; left > 0; left -= pieces.at(-1)!.length)
    pieces.push(await replies.piece(left));
  return new Response(Buffer.concat(pieces), { headers });
}

/** Streams a long value, at most one piece ahead of its reader. Closes the LocalClient at the end. */
class LongValue {
  readonly #client: LocalClient;
  readonly #replies: ReplyStream;
  readonly #headers: Readonly<Record<string, string>>;
  #left: number;

  constructor(
    client: LocalClient,
    replies: ReplyStream,
    length: number,
    headers: Readonly<Record<string, string>>,
  ) {
    this.#client = client;
    this.#replies = replies;
    this.#headers = { ...headers, "content-length": `${length}` };
    this.#left = length;
  }

  response(): Response {
    const body = new ReadableStream<Uint8Array>({
      pull: (controller) => this.#pull(controller),
      cancel: () => this.#client.close(),
    });
    return new Response(body, { headers: this.#headers });
  }

  async #pull(controller: ReadableStreamDefaultController<Uint8Array>): Promise<void> {
    try {
      const piece = await this.#replies.piece(this.#left);
      this.#left -= piece.length;
      controller.enqueue(piece);
    } catch (error) {
      this.#client.close();
      controller.error(error);
      return;
    }
    if (this.#left > 0) return;
    this.#client.close();
    controller.close();
  }
}

async function head({ client, key }: KvRequest): Promise<Response> {
  await client.send(Buffer.concat([encodeWords("PTTL", key), encodeWords("STRLEN", key)]));
  const replies = new ReplyStream(client);
  const ttlMs = await integer(replies);
  if (typeof ttlMs !== "number") return ttlMs;
  const length = await integer(replies);
  if (typeof length !== "number") return length;
  if (ttlMs === -2) return textResponse(404, NO_SUCH_KEY);
  return new Response(null, { headers: { ...ttlHeaders(ttlMs), "content-length": `${length}` } });
}

/** Returns the options of SET for these headers, or the response if they contradict each other. */
function setOptions(headers: Headers): string[] | Response {
  const seconds = headers.get("x-ttl-seconds");
  const milliseconds = headers.get("x-ttl-milliseconds");
  const isNew = headers.get("if-none-match");
  const isThere = headers.get("if-match");
  const only = isNew ?? isThere;
  if (seconds !== null && milliseconds !== null)
    return textResponse(400, "ERR use X-TTL-Seconds or X-TTL-Milliseconds, not both");
  if (isNew !== null && isThere !== null)
    return textResponse(400, "ERR use If-Match or If-None-Match, not both");
  if (only !== null && only !== "*") return textResponse(400, NO_TAGS);
  const options: string[] = [];
  if (seconds !== null) options.push("EX", seconds);
  if (milliseconds !== null) options.push("PX", milliseconds);
  if (only !== null) options.push(isNew === null ? "XX" : "NX");
  return options;
}

async function put({ request, client, key, valueBytesMax }: KvRequest): Promise<Response> {
  if (request.headers.has("content-range"))
    return textResponse(400, "ERR Content-Range is not supported: send the whole value");
  const options = setOptions(request.headers);
  if (options instanceof Response) return options;
  if (request.headers.has("transfer-encoding")) return textResponse(411, LENGTH_MISSING);
  const length = Number(request.headers.get("content-length"));
  if (length > valueBytesMax) {
    const reason = `ERR the value is longer than ${valueBytesMax} bytes`;
    return textResponse(413, reason, { connection: "close" });
  }
  const words = 3 + options.length;
  const start = [`*${words}\r\n`, bulk("SET"), bulk(key), `$${length}\r\n`].map(Buffer.from);
  const end = Buffer.concat([CRLF, ...options.map(bulk)]);
  const isTaken =
    (await client.send(Buffer.concat(start))) &&
    (await sendBody(request, client, length)) &&
    (await client.send(end));
  // If the client has ended, its error reply came before the end of the body, and is the answer.
  if (!isTaken && !client.hasEnded)
    return textResponse(400, "ERR the length of the body differs from Content-Length");
  const line = await new ReplyStream(client).line();
  if (line.startsWith("-")) return errorResponse(line.slice(1));
  if (line.startsWith("+")) return new Response(null, { status: 204 });
  return textResponse(
    412,
    "ERR the key exists already (If-None-Match) or does not exist (If-Match)",
  );
}

/** Sends the body to the client. Returns false if the client takes no more, or the body is not `length` bytes long. */
async function sendBody(request: Request, client: LocalClient, length: number): Promise<boolean> {
  if (request.body === null) return length === 0;
  let left = length;
  for await (const chunk of request.body) {
    left -= chunk.length;
    if (left < 0 || !(await client.send(Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length))))
      return false;
  }
  return left === 0;
}

async function remove({ request, client, key }: KvRequest): Promise<Response> {
  const { headers } = request;
  if (headers.has("if-none-match") || (headers.get("if-match") ?? "*") !== "*")
    return textResponse(400, NO_TAGS);
  await client.send(encodeWords("DEL", key));
  const removed = await integer(new ReplyStream(client));
  if (typeof removed !== "number") return removed;
  return removed === 0 ? textResponse(404, NO_SUCH_KEY) : new Response(null, { status: 204 });
}
