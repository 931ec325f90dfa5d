/**
 * Counters of the running server. Those of commands are typed arrays by command id, so counting costs a few nanoseconds.
 *
 * Reading the clock around every command would cost more than parsing it. So only one call in SAMPLE_INTERVAL is timed if the
 * command is fast and frequent, and counts for the others. Every call is timed if the command is slow or rare, or if a
 * threshold is set that fast commands can reach.
 */
import { COMMAND_COUNT } from "../table/command-table.ts";
import { LatencyHistogram } from "./latency-histogram.ts";
import { LoopDelays } from "./loop-delays.ts";

/** A power of two. */
export const SAMPLE_INTERVAL = 16;
/** The first calls of a command are all timed; after so many, sampling starts. */
const SAMPLED_FROM_CALLS = 256;
const ERROR_CODES_MAX = 128;
const CODE_BYTES_MAX = 31;

export class Statistics {
  readonly calls = new Float64Array(COMMAND_COUNT);
  readonly micros = new Float64Array(COMMAND_COUNT);
  /** Calls refused before they ran: arity, authentication, disk full. */
  readonly rejected = new Float64Array(COMMAND_COUNT);
  /** Calls that ran and answered an error. */
  readonly failed = new Float64Array(COMMAND_COUNT);
  /** Error replies by their first word. */
  readonly errors = new Map<string, number>();
  readonly #histograms: (LatencyHistogram | undefined)[] = new Array(COMMAND_COUNT);
  /** Whether every call is timed, since a fast command can reach a threshold. */
  timesAll = false;
  tracksLatency = true;
  loop = new LoopDelays();
  commands = 0;
  connections = 0;
  rejectedConnections = 0;
  netInputBytes = 0;
  netOutputBytes = 0;
  /** Chunks received from sockets, and writes to them. */
  reads = 0;
  writes = 0;
  keyspaceHits = 0;
  keyspaceMisses = 0;
  expiredKeys = 0;
  errorReplies = 0;
  /** Commands of a plain cluster that a sharded one would refuse (sharding-obstacles.ts). */
  crossSlotCommands = 0;
  otherDatabaseCommands = 0;
  /** Results of rules of time series that were not written, since their destination is in another slot. */
  crossSlotResults = 0;
  /** Calls of AUTH and HELLO with a wrong password. */
  /** Refusals for a wrong password or for lack of rights. */
  denied = { auth: 0, command: 0, key: 0, channel: 0 };
  /** Clients disconnected because their buffers exceeded a limit. */
  queryBufferDisconnections = 0;
  outputBufferDisconnections = 0;
  /** Clients disconnected because all clients together exceeded maxmemory-clients. */
  evictedClients = 0;
  /** Time of the last successful SAVE or BGSAVE, or else of the start, in milliseconds since the epoch. */
  lastSaveMs: number;
  saves = 0;
  /** Rates over the last second. */
  commandsPerSecond = 0;
  inputBytesPerSecond = 0;
  outputBytesPerSecond = 0;
  #secondCommands = 0;
  #secondInput = 0;
  #secondOutput = 0;

  constructor(startMs: number) {
    this.lastSaveMs = startMs;
  }

  noteSave(nowMs: number): void {
    this.lastSaveMs = nowMs;
    this.saves++;
  }

  /** Counts a call. Returns whether to time it. Hot. */
  beginCall(id: number, isSlow: boolean): boolean {
    const calls = ++this.calls[id]!;
    this.commands++;
    if (isSlow || this.timesAll || calls <= SAMPLED_FROM_CALLS) return true;
    // The remainder of a double would be computed by the C library, which takes 30 ns.
    return ((calls | 0) & (SAMPLE_INTERVAL - 1)) === 0;
  }

  /** Notes the duration of a timed call. A sample counts for the untimed calls around it, too. */
  endCall(id: number, isSlow: boolean, micros: number): void {
    const isSampled = !isSlow && !this.timesAll && this.calls[id]! > SAMPLED_FROM_CALLS;
    const weight = isSampled ? SAMPLE_INTERVAL : 1;
    this.micros[id]! += micros * weight;
    if (!this.tracksLatency) return;
    let histogram = this.#histograms[id];
    if (histogram === undefined) {
      histogram = new LatencyHistogram();
      this.#histograms[id] = histogram;
    }
    histogram.record(micros, weight);
  }

  /** Durations of a command's calls; undefined before the first timed call. */
  histogram(id: number): LatencyHistogram | undefined {
    return this.#histograms[id];
  }

  /** Counts an error reply by its code. As in Redis, that is the first word if a space follows it soon, and else ERR. */
  countError(line: string): void {
    this.errorReplies++;
    const space = line.slice(0, CODE_BYTES_MAX).indexOf(" ");
    // Scripts choose their own codes, which must not break a line of INFO.
    const code = space < 0 ? "ERR" : line.slice(0, space).replace(/[^!-~]|[#:]/g, "_");
    if (!this.errors.has(code) && this.errors.size >= ERROR_CODES_MAX) return;
    this.errors.set(code, (this.errors.get(code) ?? 0) + 1);
  }

  /** Updates the rates. Called once a second. */
  tick(): void {
    this.loop.tick();
    this.commandsPerSecond = this.commands - this.#secondCommands;
    this.inputBytesPerSecond = this.netInputBytes - this.#secondInput;
    this.outputBytesPerSecond = this.netOutputBytes - this.#secondOutput;
    this.#secondCommands = this.commands;
    this.#secondInput = this.netInputBytes;
    this.#secondOutput = this.netOutputBytes;
  }

  /** CONFIG RESETSTAT. */
  reset(): void {
    for (const counts of [this.calls, this.micros, this.rejected, this.failed]) counts.fill(0);
    this.#histograms.fill(undefined);
    this.errors.clear();
    this.loop = new LoopDelays();
    this.commands = 0;
    this.crossSlotCommands = 0;
    this.crossSlotResults = 0;
    this.otherDatabaseCommands = 0;
    this.connections = 0;
    this.rejectedConnections = 0;
    this.netInputBytes = 0;
    this.netOutputBytes = 0;
    this.reads = 0;
    this.writes = 0;
    this.queryBufferDisconnections = 0;
    this.evictedClients = 0;
    this.outputBufferDisconnections = 0;
    this.keyspaceHits = 0;
    this.keyspaceMisses = 0;
    this.expiredKeys = 0;
    this.errorReplies = 0;
    this.denied = { auth: 0, command: 0, key: 0, channel: 0 };
    this.#secondCommands = 0;
    this.#secondInput = 0;
    this.#secondOutput = 0;
  }
}
