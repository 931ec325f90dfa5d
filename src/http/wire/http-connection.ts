/**
 * One connection to the HTTP port: a socket of the runtime as the stream that node:http reads and writes.
 *
 * node:http reports all requests of a pipeline at once. Here they run one at a time, in their order, and no more input is
 * passed on while one waits. After the last answer all input is dropped until the caller closes: a close with unread input would
 * reset the connection, and the caller might lose the answer.
 */
import { createServer, type IncomingMessage, type ServerResponse, STATUS_CODES } from "node:http";
import { Duplex } from "node:stream";
import type { Socket } from "bun";
import type { Clock } from "../../base/clock.ts";
import { type Caller, Exchange, type HttpRoutes } from "./exchange.ts";

export const HEAD_BYTES_MAX = 16 * 1024;
/** node:http gets the input in pieces of this size, which limits the requests that can wait. */
const PIECE_BYTES = 16 * 1024;
const NOTHING = Buffer.alloc(0);
const TOO_LONG = `ERR the URL and the headers take more than ${HEAD_BYTES_MAX} bytes: shorten them`;
const MALFORMED = "check the port, http or https in the URL, and that the path is percent-encoded";

export interface HttpConnectionHost {
  readonly clock: Clock;
  readonly routes: HttpRoutes;
  /** Called when the connection begins or ceases to answer requests. */
  onAnswering(connection: HttpConnection, isAnswering: boolean): void;
  /** Called once. */
  onClosed(connection: HttpConnection): void;
}

interface ParseError {
  readonly code?: string;
  readonly reason?: string;
}

export class HttpConnection extends Duplex {
  /** It listens nowhere, so none of its timeouts runs. Exchange refuses a request without a Host. */
  static readonly #server = createServer({
    maxHeaderSize: HEAD_BYTES_MAX,
    insecureHTTPParser: false,
    requireHostHeader: false,
    keepAliveTimeout: 0,
  });

  static {
    const server = HttpConnection.#server;
    // By default the headers after the first thousand are dropped, which might be Origin.
    server.maxHeadersCount = 0;
    const onRequest = (incoming: IncomingMessage, outgoing: ServerResponse) =>
      (incoming.socket as Duplex as HttpConnection).#onRequest(incoming, outgoing);
    server.on("request", onRequest).on("checkExpectation", onRequest);
    server.on("clientError", (error, stream) =>
      (stream as HttpConnection).#onMalformed(error as ParseError),
    );
    server.on("connect", (_, stream) =>
      (stream as HttpConnection).#onMalformed({ reason: "dkv is no proxy" }),
    );
  }

  /** The time of the last traffic that counts. */
  activeAtMs: number;
  readonly #socket: Socket<unknown>;
  readonly #host: HttpConnectionHost;
  readonly #caller: Caller;
  /** The requests without a whole answer. The first one runs. */
  readonly #exchanges: Exchange[] = [];
  /** Input that node:http has not got yet. */
  #input: Buffer = NOTHING;
  #wantsInput = true;
  #isSocketPaused = false;
  /** The answer to malformed input. It follows the answers to the requests before. */
  #refusal: string | undefined = undefined;
  /** Continues a write that the socket has not taken whole. */
  #onRoom: (() => void) | undefined = undefined;

  constructor(socket: Socket<unknown>, host: HttpConnectionHost) {
    super({ readableHighWaterMark: PIECE_BYTES });
    this.#socket = socket;
    this.#host = host;
    this.#caller = { address: socket.remoteAddress ?? "", port: socket.remotePort ?? 0 };
    this.activeAtMs = host.clock.monotonicMs();
    HttpConnection.#server.emit("connection", this);
  }

  onData(chunk: Buffer): void {
    if (this.#dropsInput) return;
    this.activeAtMs = this.#host.clock.monotonicMs();
    this.#input = this.#input.length === 0 ? chunk : Buffer.concat([this.#input, chunk]);
    this.#passInput();
  }

  onDrain(): void {
    this.#onRoom?.();
  }

  /** Closes the connection after the bytes that the socket has taken. */
  override _destroy(_: Error | null, done: () => void): void {
    this.#host.onClosed(this);
    this.#exchanges[0]?.abort();
    this.#socket.shutdown();
    this.#socket.close();
    done();
  }

  override _read(): void {
    this.#wantsInput = true;
    this.#passInput();
  }

  override _writev(chunks: { chunk: Buffer }[], done: () => void): void {
    const bytes = Buffer.concat(chunks.map(({ chunk }) => chunk));
    let at = 0;
    this.#onRoom = () => {
      const count = this.#socket.write(bytes, at, bytes.length - at);
      if (count < 0) return this.#reset();
      if (count > 0) this.activeAtMs = this.#host.clock.monotonicMs();
      at += count;
      if (at < bytes.length) return;
      this.#onRoom = undefined;
      done();
    };
    this.#onRoom();
  }

  override _final(done: () => void): void {
    this.#socket.shutdown();
    this.#passInput();
    done();
  }

  get #dropsInput(): boolean {
    return !this.writable || this.#refusal !== undefined;
  }

  #passInput(): void {
    while (!this.#dropsInput && this.#wantsInput && this.#exchanges.length <= 1) {
      const piece = this.#input.subarray(0, PIECE_BYTES);
      if (piece.length === 0) break;
      this.#input =
        piece.length === this.#input.length ? NOTHING : this.#input.subarray(PIECE_BYTES);
      this.#wantsInput = false;
      // push() may call _read().
      if (this.push(piece)) this.#wantsInput = true;
    }
    if (this.#dropsInput) this.#input = NOTHING;
    const isFull = this.#input.length > PIECE_BYTES;
    if (isFull === this.#isSocketPaused || this.destroyed) return;
    this.#isSocketPaused = isFull;
    if (isFull) this.#socket.pause();
    else this.#socket.resume();
  }

  #onRequest(incoming: IncomingMessage, outgoing: ServerResponse): void {
    if (this.#dropsInput) return;
    const exchange = new Exchange(incoming, outgoing);
    outgoing.once("finish", () => this.#onAnswered());
    if (this.#exchanges.push(exchange) > 1) return;
    this.#host.onAnswering(this, true);
    this.#run(exchange);
  }

  #run(exchange: Exchange): void {
    if (this.destroyed) return;
    exchange.run(this.#host.routes, this.#caller).catch((error: Error) => {
      if (this.destroyed) return;
      this.#reset();
      this.#host.routes.onError(error);
    });
  }

  #onAnswered(): void {
    if (this.destroyed) return;
    this.#exchanges.splice(0, this.writable ? 1 : Number.POSITIVE_INFINITY);
    const [next] = this.#exchanges;
    // A pipeline lets the event loop turn between its requests.
    if (next !== undefined) this.#host.clock.immediate(() => this.#run(next));
    else {
      this.#host.onAnswering(this, false);
      this.#refuseIfDue();
    }
    this.#passInput();
  }

  /** The answer of node:http would overtake those of earlier requests, and a write that took effect would seem refused. */
  #onMalformed({ code, reason }: ParseError): void {
    const isLong = code === "HPE_HEADER_OVERFLOW";
    const status = isLong ? 431 : 400;
    const text = `${isLong ? TOO_LONG : `ERR this request is malformed (${reason}): ${MALFORMED}`}\n`;
    const headers = {
      ...this.#host.routes.headers,
      "content-type": "text/plain; charset=utf-8",
      "content-length": Buffer.byteLength(text),
      connection: "close",
    };
    const lines = Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`);
    this.#refusal ??= `HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\n${lines.join("")}\r\n${text}`;
    this.#refuseIfDue();
  }

  #refuseIfDue(): void {
    if (this.#refusal !== undefined && this.#exchanges.length === 0 && this.writable)
      this.end(this.#refusal);
  }

  #reset(): void {
    this.#socket.terminate();
    this.destroy();
  }
}
