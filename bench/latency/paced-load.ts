/**
 * Sends requests at a fixed rate, whether or not earlier ones are answered. A wait counts from the moment when its request was
 * due, so a stall shows in every request that it delays.
 *
 * The runtime's timers have steps of a millisecond, and its sockets allocate for each read. So this file calls the C library, and
 * blocks its thread in ppoll until a reply arrives or a request is due.
 *
 * Hot: requests are encoded beforehand, and the loop allocates nothing.
 */

import { ptr } from "bun:ffi";
import { loadFunctions } from "../../src/base/c-library.ts";
import { type EncodedRequests, encodeRequests, isWrite, type RequestMix } from "./requests.ts";
import { summarizeWaits, type Waits } from "./waits.ts";

export interface PacedSpec extends RequestMix {
  /** Requests a second. */
  readonly rate: number;
  readonly seconds: number;
}

export interface PacedReport {
  readonly requests: number;
  readonly reads: Waits;
  readonly writes: Waits;
  /** How late the generator itself noticed that a request was due. The waits include this. */
  readonly lateness: Waits;
}

const AF_INET = 2;
const SOCK_STREAM_CLOEXEC = 0x80001;
const IPPROTO_TCP = 6;
const TCP_NODELAY = 1;
const MSG_DONTWAIT_NOSIGNAL = 0x4040;
const PR_SET_TIMERSLACK = 29;
const POLLIN = 1;
const POLLOUT = 4;

const INPUT_BYTES = 1 << 16;
const SILENCE_MS_MAX = 180_000;
const SLEEP_MS_MAX = 100;
/** A longer load repeats its requests. */
const ENCODED_MAX = { mixed: 1_000_000, get: 20_000 };

const libc = loadFunctions({
  socket: { args: ["i32", "i32", "i32"], returns: "i32" },
  connect: { args: ["i32", "ptr", "u32"], returns: "i32" },
  setsockopt: { args: ["i32", "i32", "i32", "ptr", "u32"], returns: "i32" },
  send: { args: ["i32", "ptr", "usize", "i32"], returns: "i32" },
  recv: { args: ["i32", "ptr", "usize", "i32"], returns: "i32" },
  ppoll: { args: ["ptr", "usize", "ptr", "ptr"], returns: "i32" },
  prctl: { args: ["i32", "usize"], returns: "i32" },
  close: { args: ["i32"], returns: "i32" },
});

/** Returns the end of the RESP2 reply at `start`, or -1 if it is incomplete. Throws for an error reply. */
function skipReply(input: Buffer, start: number, end: number): number {
  let at = start;
  for (let missing = 1; missing > 0; missing--) {
    const line = at;
    let length = 0;
    for (at++; at < end && input[at] !== 0x0d; at++) length = (length * 10 + input[at]! - 0x30) | 0;
    at += 2;
    if (at > end) return -1;
    if (input[line] === 0x2d)
      throw new Error(`the server answered ${input.toString("latin1", line, at - 2)}`);
    if (input[line + 1] === 0x2d) continue; // null, or a negative integer
    if (input[line] === 0x24) at += length + 2; // $
    if (input[line] === 0x2a) missing += length; // *
  }
  return at > end ? -1 : at;
}

class Link {
  readonly socket = libc.socket(AF_INET, SOCK_STREAM_CLOEXEC, 0);
  readonly input = Buffer.from(new ArrayBuffer(INPUT_BYTES));
  readonly inputAddress = ptr(this.input);
  inputBytes = 0;
  nextToSend: number;
  /** The part of request `nextToSend` that the socket has taken. */
  sentBytes = 0;
  nextToAnswer: number;

  constructor(firstRequest: number) {
    this.nextToSend = firstRequest;
    this.nextToAnswer = firstRequest;
  }

  connect(port: number): void {
    const address = new Uint8Array(16);
    address.set([AF_INET, 0, port >> 8, port & 0xff, 127, 0, 0, 1]);
    if (libc.connect(this.socket, address, address.length) !== 0)
      throw new Error(`no connection to port ${port}`);
    libc.setsockopt(this.socket, IPPROTO_TCP, TCP_NODELAY, Int32Array.of(1), 4);
  }
}

type Address = ReturnType<typeof ptr>;

/** Runs once. The constructor does all slow preparation, so that `run` can begin the moment that a server answers. */
export class PacedLoad {
  readonly #spec: PacedSpec;
  readonly #requests: EncodedRequests;
  readonly #requestsAddress: Address;
  readonly #links: Link[];
  /** A pollfd for each link: the descriptor, then the wanted and the returned events in 16 bits each. */
  readonly #polls: Int32Array;
  /** A timespec; the third word is the nanoseconds. */
  readonly #timeout = new Int32Array(4);
  readonly #waitsMs: Float32Array;
  readonly #latenessMs: Float32Array;
  #startMs = 0;
  #lastReplyMs = 0;
  #due = 0;
  #answered = 0;

  constructor(spec: PacedSpec) {
    const { connections } = spec;
    const count = Math.ceil(spec.rate * spec.seconds);
    const perLink = Math.ceil(Math.min(count, ENCODED_MAX[spec.kind]) / connections);
    this.#spec = spec;
    this.#requests = encodeRequests(spec, perLink * connections);
    this.#requestsAddress = ptr(this.#requests.bytes);
    this.#links = Array.from({ length: connections }, (_, at) => new Link(at));
    this.#polls = new Int32Array(2 * connections);
    this.#waitsMs = new Float32Array(count);
    this.#latenessMs = new Float32Array(count);
  }

  /** Sends until the time is over or `stop[0]` is set, and waits for all replies. */
  run(port: number, stop: Int32Array, onStart: () => void): PacedReport {
    // By default the kernel may end each sleep 50 µs late.
    libc.prctl(PR_SET_TIMERSLACK, 1000);
    try {
      for (const link of this.#links) link.connect(port);
      onStart();
      this.#startMs = performance.now();
      this.#lastReplyMs = this.#startMs;
      let count = this.#waitsMs.length;
      while (this.#answered < count) {
        this.#sendDue(count);
        if (Atomics.load(stop, 0) !== 0) count = this.#due;
        this.#poll(count);
      }
    } finally {
      for (const link of this.#links) libc.close(link.socket);
    }
    const waitsMs = this.#waitsMs.subarray(0, this.#answered);
    return {
      requests: waitsMs.length,
      reads: summarizeWaits(waitsMs.filter((_, at) => !isWrite(this.#spec, at))),
      writes: summarizeWaits(waitsMs.filter((_, at) => isWrite(this.#spec, at))),
      lateness: summarizeWaits(this.#latenessMs.subarray(0, waitsMs.length)),
    };
  }

  #dueMs(request: number): number {
    return this.#startMs + (request * 1000) / this.#spec.rate;
  }

  #sendDue(count: number): void {
    const nowMs = performance.now();
    if (nowMs - this.#lastReplyMs > SILENCE_MS_MAX)
      throw new Error(`the server has not answered for ${SILENCE_MS_MAX / 1000} s`);
    while (this.#due < count && this.#dueMs(this.#due) <= nowMs) {
      this.#latenessMs[this.#due] = nowMs - this.#dueMs(this.#due);
      this.#send(this.#links[this.#due++ % this.#links.length]!);
    }
  }

  #send(link: Link): void {
    const { starts } = this.#requests;
    while (link.nextToSend < this.#due) {
      const request = link.nextToSend % (starts.length - 1);
      const start = starts[request]! + link.sentBytes;
      const length = starts[request + 1]! - start;
      const address = (this.#requestsAddress + start) as Address;
      const sent = libc.send(link.socket, address, length, MSG_DONTWAIT_NOSIGNAL);
      if (sent < length) {
        // The socket is full or broken; the next poll tells which.
        link.sentBytes += Math.max(0, sent);
        return;
      }
      link.sentBytes = 0;
      link.nextToSend += this.#links.length;
    }
  }

  #poll(count: number): void {
    const links = this.#links;
    const polls = this.#polls;
    for (let at = 0; at < links.length; at++) {
      const link = links[at]!;
      polls[2 * at] = link.nextToAnswer < this.#due ? link.socket : -1;
      polls[2 * at + 1] = link.nextToSend < this.#due ? POLLIN | POLLOUT : POLLIN;
    }
    const restMs = this.#due < count ? this.#dueMs(this.#due) - performance.now() : SLEEP_MS_MAX;
    this.#timeout[2] = Math.min(SLEEP_MS_MAX, Math.max(0, restMs)) * 1e6;
    if (libc.ppoll(polls, links.length, this.#timeout, null) <= 0) return;
    for (let at = 0; at < links.length; at++) {
      const events = polls[2 * at + 1]! >> 16;
      if ((events & ~POLLOUT) !== 0) this.#receive(links[at]!);
      if ((events & POLLOUT) !== 0) this.#send(links[at]!);
    }
  }

  #receive(link: Link): void {
    const { input, inputBytes } = link;
    const address = (link.inputAddress + inputBytes) as Address;
    const received = libc.recv(link.socket, address, INPUT_BYTES - inputBytes, 0);
    if (received <= 0) throw new Error("the server has closed a connection");
    this.#lastReplyMs = performance.now();
    const end = inputBytes + received;
    let start = 0;
    for (let next = skipReply(input, 0, end); next >= 0; next = skipReply(input, start, end)) {
      this.#waitsMs[link.nextToAnswer] = this.#lastReplyMs - this.#dueMs(link.nextToAnswer);
      link.nextToAnswer += this.#links.length;
      this.#answered++;
      start = next;
    }
    input.copyWithin(0, start, end);
    link.inputBytes = end - start;
  }
}
