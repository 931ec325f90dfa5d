/** Runs the Sender in a Worker (backup-worker.ts). If the Worker ends, its calls fail, and the next call starts another. */

import type { Clock } from "../../base/clock.ts";
import { workerAddress } from "../../base/process/own-program.ts";
import type { ObjectsOptions } from "../objects/open-objects.ts";
import type { KeySecrets } from "../repository/keys.ts";
import type { Sending } from "./sender.ts";

/** It holds secrets: never log it. */
export interface BackupWorkerSetup {
  readonly objects: ObjectsOptions;
  /** The secret that `keyFile` had at the start. */
  readonly secret: KeySecrets | undefined;
  readonly keyFile?: string | undefined;
  readonly directory: string;
  /** Follows maxmemory, so each call carries it. */
  readonly pieceBytes: number;
}

export interface SenderCall {
  readonly id: number;
  readonly method: keyof Sending;
  readonly values: readonly unknown[];
  readonly pieceBytes: number;
}

export type SenderAnswer =
  | { readonly kind: "done"; readonly id: number; readonly result: unknown }
  | { readonly kind: "failed"; readonly id: number; readonly name: string; readonly text: string }
  | { readonly kind: "warning"; readonly text: string };

const CLOSE_MS = 1000;

export class WorkerSender implements Sending {
  readonly #setup: BackupWorkerSetup;
  readonly #clock: Clock;
  readonly #warn: (text: string) => void;
  readonly #waiters = new Map<number, PromiseWithResolvers<unknown>>();
  #worker: Worker | undefined = undefined;
  readonly #requireSameSource: () => Promise<void>;
  /** Calls share the running check, so they keep their order. */
  #checking: Promise<void> | undefined = undefined;
  #nextId = 1;
  #isClosed = false;

  readonly open = this.#remote("open");
  readonly adopt = this.#remote("adopt");
  readonly checkKey = this.#remote("checkKey");
  readonly try = this.#remote("try");
  readonly readWriters = this.#remote("readWriters");
  readonly putWriterMark = this.#remote("putWriterMark");
  readonly findLines = this.#remote("findLines");
  readonly readLine = this.#remote("readLine");
  readonly namedSlots = this.#remote("namedSlots");
  readonly newLine = this.#remote("newLine");
  readonly isOwnEnd = this.#remote("isOwnEnd");
  readonly listEnds = this.#remote("listEnds");
  readonly sendFrames = this.#remote("sendFrames");
  readonly putSeen = this.#remote("putSeen");
  readonly putLayout = this.#remote("putLayout");
  readonly beginBase = this.#remote("beginBase");
  readonly continueBase = this.#remote("continueBase");
  readonly commitBase = this.#remote("commitBase");
  readonly endBase = this.#remote("endBase");
  readonly findOldest = this.#remote("findOldest");
  readonly findOpenMs = this.#remote("findOpenMs");
  readonly verify = this.#remote("verify");
  readonly prune = this.#remote("prune");

  /** No further Worker starts if `requireSameSource` rejects (base/process/source-stamp.ts). */
  constructor(
    setup: BackupWorkerSetup,
    clock: Clock,
    warn: (text: string) => void,
    requireSameSource: () => Promise<void>,
  ) {
    this.#requireSameSource = requireSameSource;
    this.#clock = clock;
    this.#setup = setup;
    this.#warn = warn;
  }

  async close(): Promise<void> {
    const worker = this.#worker;
    const closing = worker && this.#call("close", []).catch(() => undefined);
    this.#isClosed = true;
    if (worker === undefined) return;
    const timer = this.#clock.after(CLOSE_MS, () => this.#end(worker, "it was stopped"));
    await closing;
    timer.cancel();
    this.#end(worker, "it was stopped");
  }

  #remote<Method extends keyof Sending>(method: Method): Sending[Method] {
    return ((...values: unknown[]) => this.#call(method, values)) as Sending[Method];
  }

  async #call(method: keyof Sending, values: readonly unknown[]): Promise<unknown> {
    // The first Worker starts with the server.
    const isRestart = this.#worker === undefined && this.#nextId > 1;
    if (!isRestart || this.#isClosed) return await this.#post(method, values);
    // The caller may change its values meanwhile.
    const copies = structuredClone(values);
    this.#checking ??= this.#requireSameSource().finally(() => {
      this.#checking = undefined;
    });
    await this.#checking;
    return await this.#post(method, copies);
  }

  async #post(method: keyof Sending, values: readonly unknown[]): Promise<unknown> {
    if (this.#isClosed) throw new Error("the backup is closed");
    this.#worker ??= this.#start();
    const id = this.#nextId++;
    const { pieceBytes } = this.#setup;
    this.#worker.postMessage({ id, method, values, pieceBytes } satisfies SenderCall);
    const waiter = Promise.withResolvers<unknown>();
    this.#waiters.set(id, waiter);
    return await waiter.promise;
  }

  #start(): Worker {
    const worker = new Worker(workerAddress("backup/archiver/backup-worker.ts"), { smol: true });
    worker.onmessage = (event: MessageEvent<SenderAnswer>) => this.#receive(event.data);
    worker.onerror = (event) => this.#end(worker, event.message);
    worker.addEventListener("close", () => this.#end(worker, "it has closed"));
    worker.postMessage(this.#setup);
    return worker;
  }

  #receive(answer: SenderAnswer): void {
    if (answer.kind === "warning") {
      this.#warn(answer.text);
      return;
    }
    const waiter = this.#waiters.get(answer.id);
    this.#waiters.delete(answer.id);
    if (answer.kind === "done") waiter?.resolve(answer.result);
    else waiter?.reject(Object.assign(new Error(answer.text), { name: answer.name }));
  }

  #end(worker: Worker, reason: string): void {
    if (this.#worker !== worker) return;
    this.#worker = undefined;
    worker.terminate();
    const error = new Error(`the backup's thread has ended: ${reason}`);
    // Without a call under way no failure would tell of it.
    if (!this.#isClosed && this.#waiters.size === 0) this.#warn(error.message);
    for (const waiter of this.#waiters.values()) waiter.reject(error);
    this.#waiters.clear();
  }
}
