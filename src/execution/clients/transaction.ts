/** The commands that a client has queued since MULTI. */
import type { MemoryAccount } from "../../base/memory/memory-account.ts";
import { Refusal } from "../../base/reply-errors.ts";
import type { Request } from "../../resp/request.ts";
import type { UnitWork } from "../../store/units/interrupt.ts";
import type { CommandSpec } from "../table/command-table.ts";
import { QueuedRequests } from "./queued-requests.ts";

/** Memory beyond this comes out of the account. Nearly all transactions need less. */
const BYTES_FREE = 64 * 1024;
/** Memory of a queued command besides its request: its places in five arrays. */
const COMMAND_BYTES = 48;
/** The errors of time series and sketches. "Not found" is that of CF.DEL. */
const MODULE_ERROR = /^(ERR )?(TSDB|CMS|TopK|T-Digest): |^Not found$/;

/** The first commands of a transaction, while they are on the disk. */
export interface SpilledCommands {
  readonly count: number;
  /** Puts them back. Rejects with a Refusal if they get no memory. */
  load(): Promise<void>;
}

export class Transaction {
  /** The commands after those that are spilled. EXEC has all of them here. */
  specs: CommandSpec[] = [];
  requests = new QueuedRequests();
  spilled: SpilledCommands | undefined = undefined;
  /** The duration of each command that EXEC has run, and the line of its error. */
  readonly micros: number[] = [];
  readonly errors: (string | undefined)[] = [];
  /** The client's database after each command. */
  readonly databases: number[] = [];
  #isDirty = false;
  #bytes = 0;
  readonly #isOfFeed: boolean;
  readonly #isLenient: boolean;

  constructor(isOfFeed = false, isLenient = false) {
    this.#isOfFeed = isOfFeed;
    this.#isLenient = isLenient;
  }

  /** Memory of the queued requests. Large arguments are not counted: they took their memory when they arrived. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Whether a command was refused instead of queued: EXEC then answers EXECABORT. */
  get isDirty(): boolean {
    return this.#isDirty;
  }

  /** While EXEC runs: the index of the current command. */
  get place(): number {
    return this.micros.length;
  }

  /** Called when a command is refused: none of the queued ones will run. */
  fail(): void {
    this.#isDirty = true;
    this.requests.clear();
    this.spilled = undefined;
    this.#bytes = 0;
  }

  /** Removes and returns the commands that are in memory. */
  takeQueue(): QueuedRequests {
    const { requests } = this;
    this.specs = [];
    this.requests = new QueuedRequests();
    this.#bytes = 0;
    return requests;
  }

  /** Called before each run of EXEC. An interrupted one runs again from its start. */
  rewind(): void {
    this.micros.length = 0;
    this.errors.length = 0;
  }

  /** Called after each command that EXEC has run. The error of a feed's command takes the whole transaction back. */
  note(micros: number, error: string | undefined, database: number): void {
    if (error !== undefined && this.#isOfFeed && !(this.#isLenient && MODULE_ERROR.test(error)))
      throw new Refusal(`FEEDERROR ${this.place} ${error}`);
    this.databases[this.micros.length] = database;
    this.micros.push(micros);
    this.errors.push(error);
  }

  /** Queues a copy of `request`. */
  add(spec: CommandSpec, request: Request): void {
    if (this.#isDirty) return;
    this.#bytes += this.requests.add(request) + COMMAND_BYTES;
    this.specs.push(spec);
  }

  /** Returns the memory that the client has to take before `request` is queued. */
  missingBytes(request: Request, account: MemoryAccount, work: UnitWork): number {
    if (this.#isDirty) return 0;
    const freeBytes = Math.min(BYTES_FREE, account.freeBytes);
    let bytes = this.#bytes - freeBytes - work.queuedBytes;
    for (let at = 0; at < request.count; at++)
      if (!request.isLarge(at)) bytes += request.byteLength(at);
    return Math.max(0, bytes);
  }
}
