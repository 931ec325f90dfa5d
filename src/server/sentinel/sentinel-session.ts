/**
 * One connection to the Sentinel port.
 *
 *     data ─► parser ─► some commands a turn ─► reply buffer ─► socket          events ─► reply buffer
 *
 * The socket is not read while commands wait: for their turn, for the client to read its replies, or for SENTINEL FAILOVER. So
 * only events can pile up, and the port disconnects a client that holds too much memory (sentinel-port.ts).
 */
import type { Clock, Timer } from "../../base/clock.ts";
import type { StreamSocket } from "../../base/net/stream-socket.ts";
import { addressOf } from "../../base/text/typed-words.ts";
import type { User } from "../../execution/access/user.ts";
import type { SentinelFollowers } from "../../execution/shown-role.ts";
import { ReplyWriter } from "../../resp/reply-writer.ts";
import { Request } from "../../resp/request.ts";
import { ParseStatus, RequestParser } from "../../resp/request-parser.ts";
import type { SentinelClient, SentinelContext, SentinelService } from "./sentinel-client.ts";
import { runSentinelCommand } from "./sentinel-dispatch.ts";
import type { SentinelEvent } from "./sentinel-view.ts";
import { subscriptionBytes, subscriptionCount, writeEvent } from "./subscriptions.ts";

const REQUEST_LIMITS = { bulkBytesMax: 64 * 1024, requestBytesMax: 128 * 1024 };
/** The node's heartbeats and its other clients share the thread with this port. */
const TURN_COMMANDS = 32;
/** A closing connection is cut after this time: its client may neither read nor close. */
const CLOSING_MS_MAX = 5000;
const NO_BYTES = Buffer.alloc(0);

export interface SentinelSessionHost {
  readonly service: SentinelService;
  readonly clock: Clock;
  readonly followers: SentinelFollowers;
  /** Called when `heldBytes` may have changed. */
  onHeld(session: SentinelSession): void;
  onClosed(session: SentinelSession): void;
  /** Called after a bug in a command. The connection has ended. */
  onError(error: unknown): void;
}

export class SentinelSession implements SentinelClient {
  readonly id: number;
  name = "";
  hasOtherLibrary = false;
  isAuthenticated: boolean;
  user: User | undefined = undefined;
  isClosing = false;
  readonly channels = new Set<string>();
  readonly patterns = new Set<string>();
  readonly #socket: StreamSocket;
  readonly #host: SentinelSessionHost;
  readonly #parser = new RequestParser(REQUEST_LIMITS);
  readonly #reply = new ReplyWriter();
  readonly #context: SentinelContext;
  /** Whether the commands wait for their turn, or for a reply that is written later. */
  #isParked = false;
  #isPaused = false;
  /** Whether the client has closed its sending side. */
  #hasEnded = false;
  #isClosed = false;
  #cut: Timer | undefined = undefined;
  #endFollowing: (() => void) | undefined = undefined;

  constructor(id: number, socket: StreamSocket, host: SentinelSessionHost) {
    const { service } = host;
    this.id = id;
    this.#socket = socket;
    this.#host = host;
    this.isAuthenticated = service.passwords.length === 0;
    this.#context = { service, client: this, request: new Request(), reply: this.#reply };
  }

  /** Memory for input, unsent replies, the name and subscriptions. */
  get heldBytes(): number {
    const input = Math.max(this.#parser.bufferedBytes, this.#parser.unreadBytes);
    const kept = this.#context.request.offsetBytes + this.name.length + subscriptionBytes(this);
    return input + this.#reply.buffer.length + kept;
  }

  /** Keeps `chunk`. */
  onData(chunk: Buffer): boolean {
    if (this.isClosing) return false;
    this.#parser.feed(chunk);
    this.#advance();
    return true;
  }

  onDrain(): void {
    this.#advance();
  }

  /** The commands that have arrived are still answered. */
  onEnd(): void {
    this.#hasEnded = true;
    this.#advance();
  }

  onClose(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.isClosing = true;
    this.#cut?.cancel();
    this.#endFollowing?.();
    this.#host.onClosed(this);
  }

  kill(): void {
    this.onClose();
    this.#socket.terminate();
  }

  noteFollowing(): void {
    if (this.hasOtherLibrary) return;
    const { remoteAddress: host = "", remotePort: port } = this.#socket;
    this.#endFollowing ??= this.#host.followers.add(addressOf({ host, port }));
  }

  /** Ends the connection if its user has been changed or deleted since the login. */
  checkUser(): void {
    const { user } = this;
    if (user !== undefined && this.#host.service.users.named(user.name) !== user) this.kill();
  }

  /** REQUIRES: no reply is half written. */
  send(event: SentinelEvent): void {
    this.checkUser();
    if (this.isClosing || subscriptionCount(this) === 0) return;
    const isBlocked = this.#reply.length > 0;
    writeEvent(this, this.#reply, event);
    // Commands that wait for these replies continue in onDrain() only.
    if (!isBlocked) this.#flush();
    if (!this.#isClosed) this.#host.onHeld(this);
  }

  #advance(): void {
    this.checkUser();
    this.#flush();
    if (!this.#isParked && this.#reply.length === 0) {
      try {
        this.#runCommands();
      } catch (error) {
        this.#fail(error);
      }
      this.#flush();
    }
    if (this.#isClosed) return;
    this.#setPaused(this.#isParked || this.#reply.length > 0);
    this.#host.onHeld(this);
    if (this.isClosing && !this.#isClosed) this.#close();
  }

  #runCommands(): void {
    const { request } = this.#context;
    for (let count = 0; !this.isClosing; count++) {
      if (count === TURN_COMMANDS) {
        this.#park(new Promise((resolve) => this.#host.clock.immediate(resolve)));
        return;
      }
      this.#parser.isTrusted = this.isAuthenticated;
      const status = this.#parser.next(request);
      if (status === ParseStatus.MALFORMED) this.#reply.error(this.#parser.error);
      if (status !== ParseStatus.COMPLETE) {
        // The request would keep its last chunk alive.
        request.bytes = NO_BYTES;
        this.isClosing = status === ParseStatus.MALFORMED || this.#hasEnded;
        return;
      }
      const later = request.count > 0 ? runSentinelCommand(this.#context) : undefined;
      if (later instanceof Promise) {
        this.#park(later);
        return;
      }
    }
  }

  #park(wait: Promise<void>): void {
    this.#isParked = true;
    const unpark = (): void => {
      this.#isParked = false;
      this.#advance();
    };
    wait.then(unpark).catch((error) => this.#fail(error));
  }

  #flush(): void {
    const reply = this.#reply;
    if (reply.length === 0 || this.#isClosed) return;
    const written = this.#socket.write(reply.buffer, 0, reply.length);
    if (written < 0) this.kill();
    else reply.consume(written);
  }

  #setPaused(isPaused: boolean): void {
    if (isPaused === this.#isPaused) return;
    this.#isPaused = isPaused;
    if (isPaused) this.#socket.pause();
    else this.#socket.resume();
  }

  #close(): void {
    this.#cut ??= this.#host.clock.after(CLOSING_MS_MAX, () => this.kill());
    if (this.#reply.length === 0) this.#socket.end();
  }

  #fail(error: unknown): void {
    this.kill();
    this.#host.onError(error);
  }
}
