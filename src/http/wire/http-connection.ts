/**
 * One connection to the HTTP port. It makes a Request of its input, and sends the Response.
 *
 *     waiting ─► head ─► answering: the body streams in, the answer out ─► the unread rest of the body is dropped ─► waiting
 *                                                                       └► closing: all input is dropped until the caller closes
 *
 * Requests are answered one at a time, in their order. Each direction holds about WINDOW_BYTES. A Response that names its
 * Content-Length is streamed; any other is read whole. So no answer needs chunks.
 */
import { STATUS_CODES } from "node:http";
import type { Socket } from "bun";
import { type Clock, httpDate } from "../../base/clock.ts";
import { textResponse } from "../text-response.ts";
import { parseHead, type RequestHead, refuseStartOfHead } from "./request-head.ts";

export const HEAD_BYTES_MAX = 16 * 1024;
const WINDOW_BYTES = 256 * 1024;
/** A pipeline gives way to other clients after this number of requests. */
const REQUESTS_PER_TURN = 16;
/** Requests have this origin, whatever their Host says. */
const ORIGIN = "http://dkv";
const HEAD_END = "\r\n\r\n";
const NOTHING = Buffer.alloc(0);
const CONTINUE = Buffer.from("HTTP/1.1 100 Continue\r\n\r\n");
const TOO_LONG = `ERR the URL and the headers take more than ${HEAD_BYTES_MAX} bytes: shorten them`;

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

export interface HttpConnectionHost {
  readonly clock: Clock;
  readonly routes: HttpRoutes;
  /** Called when the connection begins or ceases to answer a request. */
  onAnswering(connection: HttpConnection, isAnswering: boolean): void;
  /** Called once. */
  onClosed(connection: HttpConnection): void;
}

export class HttpConnection {
  /** The time of the last traffic that counts. */
  activeAtMs: number;
  readonly #socket: Socket<unknown>;
  readonly #host: HttpConnectionHost;
  readonly #caller: Caller;
  #state: "waiting" | "answering" | "closing" | "closed" = "waiting";
  /** Input after the last head and its body. */
  #input: Buffer = NOTHING;
  /** Bytes of the last request's body that have not arrived. */
  #bodyBytesLeft = 0;
  /** Undefined: those bytes are dropped. */
  #body: ReadableStreamDefaultController<Uint8Array> | undefined = undefined;
  #abort: AbortController | undefined = undefined;
  #onRoom: (() => void) | undefined = undefined;
  #isPaused = false;
  #requestCount = 0;

  constructor(socket: Socket<unknown>, host: HttpConnectionHost) {
    this.#socket = socket;
    this.#host = host;
    this.#caller = { address: socket.remoteAddress ?? "", port: socket.remotePort ?? 0 };
    this.activeAtMs = host.clock.monotonicMs();
  }

  onData(chunk: Buffer): void {
    if (this.#state === "closing" || this.#state === "closed") return;
    this.activeAtMs = this.#host.clock.monotonicMs();
    this.#input = this.#input.length === 0 ? chunk : Buffer.concat([this.#input, chunk]);
    this.#advance();
  }

  onDrain(): void {
    this.#onRoom?.();
  }

  onClose(): void {
    if (this.#state === "closed") return;
    this.#state = "closed";
    this.#host.onClosed(this);
    this.#abort?.abort();
    this.#dropBody();
    this.#onRoom?.();
  }

  /** Closes the connection after the bytes that the socket has taken. */
  end(): void {
    this.#socket.shutdown();
    this.#socket.close();
    this.onClose();
  }

  terminate(): void {
    this.#socket.terminate();
    this.onClose();
  }

  #advance(): void {
    this.#passBody();
    if (this.#state === "waiting" && this.#bodyBytesLeft === 0) this.#takeHead();
    const isFull = this.#input.length > HEAD_BYTES_MAX || (this.#body?.desiredSize ?? 1) <= 0;
    if (isFull === this.#isPaused || this.#state === "closed") return;
    this.#isPaused = isFull;
    if (isFull) this.#socket.pause();
    else this.#socket.resume();
  }

  #passBody(): void {
    const count = Math.min(this.#bodyBytesLeft, this.#input.length);
    if (count === 0) return;
    const piece = this.#take(count);
    const body = this.#body;
    this.#bodyBytesLeft -= count;
    const isLast = this.#bodyBytesLeft === 0;
    if (isLast) this.#body = undefined;
    body?.enqueue(piece);
    if (isLast) body?.close();
  }

  #take(count: number): Buffer {
    const input = this.#input;
    this.#input = count === input.length ? NOTHING : input.subarray(count);
    return input.subarray(0, count);
  }

  #dropBody(): void {
    this.#body?.error(new Error("the request has ended before its body"));
    this.#body = undefined;
  }

  #takeHead(): void {
    if (this.#input.length === 0) return;
    const start = this.#input.subarray(0, HEAD_BYTES_MAX);
    const end = start.indexOf(HEAD_END);
    if (end >= 0) {
      this.#begin(parseHead(this.#take(end + HEAD_END.length).toString("latin1", 0, end)));
      return;
    }
    const refusal = refuseStartOfHead(start.toString("latin1"));
    if (refusal !== undefined) this.#begin(refusal);
    else if (start.length === HEAD_BYTES_MAX) this.#begin(textResponse(431, TOO_LONG));
  }

  #begin(head: RequestHead | Response): void {
    this.#state = "answering";
    this.#host.onAnswering(this, true);
    const exchange = head instanceof Response ? this.#send(head, undefined) : this.#answer(head);
    exchange.then(
      (isLast) => {
        const givesWay = ++this.#requestCount % REQUESTS_PER_TURN === 0 && this.#input.length > 0;
        if (givesWay) this.#host.clock.immediate(() => this.#finish(isLast));
        else this.#finish(isLast);
      },
      (error: Error) => {
        if (this.#state === "closed") return;
        this.terminate();
        this.#host.routes.onError(error);
      },
    );
  }

  /** Returns true if the connection has to end. */
  async #answer(head: RequestHead): Promise<boolean> {
    const { routes } = this.#host;
    const request = this.#requestOf(head);
    if (head.expectsContinue) await this.#write(CONTINUE);
    if (this.#state === "closed") return true;
    let response: Response;
    try {
      response = await routes.answer(request.url.slice(ORIGIN.length), request, this.#caller);
    } catch (error) {
      routes.onError(error as Error);
      response = textResponse(500, "ERR internal error");
    }
    return await this.#send(response, head);
  }

  #requestOf({ method, target, headers, bodyBytes = 0 }: RequestHead): Request {
    this.#abort = new AbortController();
    this.#bodyBytesLeft = bodyBytes;
    const hasBody = bodyBytes > 0 && (method === "PUT" || method === "POST");
    const body = hasBody ? this.#openBody() : null;
    this.#passBody();
    return new Request(ORIGIN + target, { method, headers, body, signal: this.#abort.signal });
  }

  #openBody(): ReadableStream<Uint8Array> {
    let own: ReadableStreamDefaultController<Uint8Array>;
    return new ReadableStream<Uint8Array>(
      {
        start: (controller) => {
          own = controller;
          this.#body = controller;
        },
        pull: () => this.#advance(),
        cancel: () => {
          if (this.#body === own) this.#body = undefined;
          this.#advance();
        },
      },
      { highWaterMark: WINDOW_BYTES, size: (piece) => piece!.length },
    );
  }

  /** Returns true if the connection has to end. */
  async #send(response: Response, head: RequestHead | undefined): Promise<boolean> {
    const { status, headers } = response;
    // A caller may send its whole body before it reads.
    this.#dropBody();
    const isLast = (head?.isLast ?? true) || headers.get("connection") === "close";
    if (isLast) headers.set("connection", "close");
    const isWhole = !headers.has("content-length") && status !== 204 && status !== 304;
    const whole = isWhole ? await response.bytes() : NOTHING;
    if (isWhole) headers.set("content-length", `${whole.length}`);
    const hasBody = head?.method !== "HEAD";
    this.#advance();
    await this.#write(Buffer.concat([this.#headOf(response), hasBody ? whole : NOTHING]));
    if (isWhole || response.body === null) return isLast;
    for await (const piece of response.body) {
      if (!hasBody || this.#state === "closed") break;
      await this.#write(piece);
    }
    return isLast;
  }

  #headOf({ status, headers }: Response): Buffer {
    const { clock, routes } = this.#host;
    let text = `HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\n`;
    text += `date: ${httpDate(clock.wallMs())}\r\n`;
    headers.forEach((value, name) => {
      text += `${name}: ${value}\r\n`;
    });
    for (const name in routes.headers)
      if (!headers.has(name)) text += `${name}: ${routes.headers[name]}\r\n`;
    return Buffer.from(`${text}\r\n`, "latin1");
  }

  /** Resolves when the socket has taken all bytes, or is closed. */
  async #write(bytes: Uint8Array): Promise<void> {
    for (let at = 0; at < bytes.length && this.#state !== "closed";) {
      const count = this.#socket.write(bytes, at, bytes.length - at);
      if (count < 0) return this.terminate();
      if (count > 0) this.activeAtMs = this.#host.clock.monotonicMs();
      at += count;
      if (at < bytes.length)
        await new Promise<void>((resolve) => {
          this.#onRoom = resolve;
        });
    }
  }

  #finish(isLast: boolean): void {
    if (this.#state === "closed") return;
    this.#abort = undefined;
    this.#state = isLast ? "closing" : "waiting";
    this.#host.onAnswering(this, false);
    if (isLast) {
      // A close with unread input would reset the connection, and the caller might lose the answer.
      this.#input = NOTHING;
      this.#socket.shutdown();
    }
    this.#advance();
  }
}
