/**
 * One request of node:http and its answer. The routes get a Request and return a Response.
 *
 * The path is resolved as a browser would, but keeps every byte: `/../` is resolved, while `\` and `#` are percent-encoded.
 * A Response that names its Content-Length is streamed; any other is read whole. So no answer needs chunks.
 */
import { once } from "node:events";
import type { IncomingMessage, ServerResponse } from "node:http";
import { PassThrough, Readable } from "node:stream";
import { textResponse } from "../text-response.ts";

/** Requests have this origin, whatever their Host says. */
const ORIGIN = "http://dkv";
const TARGET = /^(?:https?:\/\/[^/]*)?(\/.*)?$/is;
const CHANGED_BY_URL = /[\\#]/g;
/** About this much of a body is held for a route that does not read it yet. */
const WINDOW = new ByteLengthQueuingStrategy({ highWaterMark: 256 * 1024 });

export interface Caller {
  readonly address: string;
  readonly port: number;
}

export interface HttpRoutes {
  /** Every answer has these headers, unless it has its own of that name. */
  readonly headers: Readonly<Record<string, string>>;
  answer(path: string, request: Request, caller: Caller): Response | Promise<Response>;
  /** Called with an error of answer(), or of the body that it has returned. */
  onError(error: Error): void;
}

const percentEncode = (character: string): string =>
  `%${character.charCodeAt(0).toString(16).toUpperCase()}`;

/** node:http loses the input that arrives together with a request for another protocol, and after it. */
const isLast = ({ httpVersion, headers }: IncomingMessage): boolean =>
  httpVersion === "1.0" || "transfer-encoding" in headers || "upgrade" in headers;

export class Exchange {
  readonly #incoming: IncomingMessage;
  readonly #outgoing: ServerResponse;
  readonly #abort = new AbortController();
  #body: PassThrough | undefined = undefined;

  constructor(incoming: IncomingMessage, outgoing: ServerResponse) {
    this.#incoming = incoming;
    this.#outgoing = outgoing;
  }

  /** Resolves when node:http has the whole answer. Rejects if the answer's body fails, or after abort(). */
  async run(routes: HttpRoutes, caller: Caller): Promise<void> {
    let response: Response;
    try {
      const request = this.#request();
      response =
        request instanceof Response
          ? request
          : await routes.answer(request.url.slice(ORIGIN.length), request, caller);
    } catch (error) {
      routes.onError(error as Error);
      response = textResponse(500, "ERR internal error");
    }
    // A caller may send its whole body before it reads.
    this.#dropBody();
    for (const [name, value] of Object.entries(routes.headers))
      if (!response.headers.has(name)) response.headers.set(name, value);
    await this.#send(response);
  }

  /** Called when the connection has closed. */
  abort(): void {
    this.#abort.abort();
    this.#dropBody();
  }

  /** Returns the Request, or the Response that refuses it. */
  #request(): Request | Response {
    const { method, url, httpVersion, headersDistinct } = this.#incoming;
    const refuse = (text: string) => textResponse(400, text, { connection: "close" });
    const target = TARGET.exec(url!);
    if (target === null || !httpVersion.startsWith("1."))
      return refuse("ERR a request begins like this: GET /path HTTP/1.1");
    // `headers` of node:http keeps only the first of several Host or Authorization.
    const headers = new Headers();
    for (const [name, values] of Object.entries(headersDistinct))
      for (const value of values!) headers.append(name, value);
    if (httpVersion !== "1.0" && !headers.has("host"))
      return refuse("ERR the request needs a Host");
    const path = (target[1] ?? "/").replace(CHANGED_BY_URL, percentEncode);
    // No route reads a body in chunks.
    const hasBody =
      Number(headers.get("content-length")) > 0 && (method === "PUT" || method === "POST");
    const body = hasBody ? this.#openBody() : null;
    return new Request(ORIGIN + path, {
      method: method!,
      headers,
      body,
      signal: this.#abort.signal,
    });
  }

  /** A route that cancelled the IncomingMessage itself would close the connection before its answer. */
  #openBody(): ReadableStream {
    this.#body = this.#incoming.pipe(new PassThrough());
    return Readable.toWeb(this.#body, { strategy: WINDOW }) as unknown as ReadableStream;
  }

  #dropBody(): void {
    this.#incoming.unpipe().resume();
    this.#body?.destroy();
  }

  async #send(response: Response): Promise<void> {
    const { status, headers } = response;
    const incoming = this.#incoming;
    const outgoing = this.#outgoing;
    const { signal } = this.#abort;
    if (isLast(incoming)) headers.set("connection", "close");
    const isWhole = !headers.has("content-length") && status !== 204 && status !== 304;
    const whole = isWhole ? await response.bytes() : undefined;
    if (whole !== undefined) headers.set("content-length", `${whole.length}`);
    outgoing.writeHead(status, Object.fromEntries(headers));
    if (whole === undefined && response.body !== null)
      for await (const piece of response.body) {
        if (incoming.method === "HEAD") break;
        if (!outgoing.write(piece)) await once(outgoing, "drain", { signal });
      }
    outgoing.end(whole);
  }
}
