/**
 * Sessions on sockets of which a test is the other end: how much a client sends and reads, and when, is the test's to
 * say. Of a server there is only what a session needs.
 *
 *     REPLY n   n bytes          HOLD [ms]   nothing until letGo(), then as SPEND          SPEND ms   after so long          others   a short reply
 */

import type { Socket } from "bun";
import type { SpillFile } from "../../src/base/disk/spill-file.ts";
import { MemoryAccount } from "../../src/base/memory/memory-account.ts";
import { SYSTEM_USER } from "../../src/execution/access/user.ts";
import type { ServerContext } from "../../src/execution/handler.ts";
import { Statistics } from "../../src/execution/statistics/statistics.ts";
import { Request } from "../../src/resp/request.ts";
import { Session } from "../../src/server/session/session.ts";
import { BATCH_REQUESTS } from "../../src/server/session/session-runner.ts";
import type { SessionHost } from "../../src/server/session/session-state.ts";
import { Spiller } from "../../src/server/session/spiller.ts";
import { encodeRequest } from "./raw-connection.ts";
import { SimulatedClock } from "./simulated-clock.ts";

export class FakeClient {
  readonly session: Session;
  isPaused = false;
  isClosed = false;
  /** Bytes of replies that it still takes before it reads some. */
  #room = 0;

  constructor(id: number, host: SessionHost) {
    const socket = {
      ...{ remoteAddress: "client", remotePort: id, localAddress: "server", localPort: 1 },
      write: (_: Buffer, __: number, count: number) => {
        const taken = Math.min(count, this.#room);
        this.#room -= taken;
        return taken;
      },
      pause: () => {
        this.isPaused = true;
      },
      resume: () => {
        this.isPaused = false;
      },
      end: () => this.#close(),
      terminate: () => this.#close(),
    };
    this.session = new Session(id, socket as unknown as Socket<Session>, host, SYSTEM_USER);
  }

  /** False when the server does not read: nothing has been sent then. */
  send(...commands: string[][]): boolean {
    if (this.isPaused || this.isClosed) return false;
    this.session.onData(Buffer.concat(commands.map(encodeRequest)));
    return true;
  }

  /** Takes `bytes` more of its replies. */
  read(bytes: number): void {
    this.#room += bytes;
    if (this.session.outbox.isBlocked) this.session.onDrain();
  }

  #close(): void {
    this.isClosed = true;
    this.session.closer.onClose();
  }
}

export class FakeClients {
  readonly clock = new SimulatedClock(1_700_000_000_000, true);
  readonly account = new MemoryAccount(128 << 20);
  readonly limits = { bulkBytesMax: 1 << 30, requestBytesMax: 1 << 30 };
  readonly sessions = new Set<Session>();
  /** What commands depend on from now on, and how far frames are committed. */
  readonly frames = { tag: 0, committed: 0 };
  readonly #host: SessionHost;
  readonly #held = new Map<Session, () => void>();
  readonly #letGo = new Set<Session>();
  #isRunning = false;
  #nextId = 1;

  constructor(spill?: SpillFile) {
    this.#host = this.#makeHost(spill);
  }

  open(): FakeClient {
    return new FakeClient(this.#nextId++, this.#host);
  }

  /** What HOLD has held goes on. */
  letGo(): void {
    for (const [session, resolve] of this.#held) {
      this.#letGo.add(session);
      resolve();
    }
    this.#held.clear();
  }

  /** Lets the server do what it has put off by up to `count` turns. */
  async turns(count: number): Promise<void> {
    for (let i = 0; i < count; i++)
      await new Promise<void>((resolve) => this.clock.immediate(resolve));
  }

  #execute(session: Session): Promise<void> | undefined {
    const { request, reply } = session;
    const name = request.latin1(0);
    // It runs again when its wait has ended.
    if (name === "HOLD" && !this.#letGo.delete(session)) {
      return new Promise((resolve) => this.#held.set(session, resolve));
    }
    if (name === "SPEND" || (name === "HOLD" && request.count > 1))
      this.clock.advance(Number(request.latin1(1)));
    if (name === "REPLY") reply.raw(Buffer.alloc(Number(request.latin1(1))));
    else reply.ok();
    return undefined;
  }

  #makeHost(file: SpillFile | undefined): SessionHost {
    const { clock, account, sessions, limits } = this;
    const nextTurn = () => new Promise<void>((resolve) => clock.immediate(resolve));
    const server = {
      ...{ clock, statistics: new Statistics(0), store: { nowMs: clock.wallMs(), nextTurn } },
      account,
      logger: { warn: () => undefined },
      clients: { leavePause: () => undefined, isBlocked: () => false },
    };
    const isRunning = () => this.#isRunning;
    const { frames } = this;
    return {
      ...{ server: server as unknown as ServerContext, account, limits },
      spiller: new Spiller({ account, clock, file, sessions }),
      batch: Array.from({ length: BATCH_REQUESTS }, () => new Request()),
      scheduler: clock.scheduler,
      ...{ confirmed: 0, ticks: 0, batchRound: 0 },
      get committed() {
        return frames.committed;
      },
      get batchTag() {
        return frames.tag;
      },
      warm: () => undefined,
      beginBatch: () => {
        this.#isRunning = true;
      },
      endBatch: () => {
        this.#isRunning = false;
      },
      get isRunning() {
        return isRunning();
      },
      continueLater: (session) => clock.immediate(() => session.sendNow()),
      execute: (session) => this.#execute(session),
      gate: () => undefined,
      sendSoon: (session) => clock.immediate(() => session.sendNow()),
      opened: (session) => this.sessions.add(session),
      closed: (session) => this.sessions.delete(session),
      onFatal: (error) => {
        throw error;
      },
    };
  }
}
