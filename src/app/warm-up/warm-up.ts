/**
 * Decides when a process warms up, and for how long (docs/internals/warm-up.md). Until the runtime has compiled them,
 * commands are too slow for an ordinary load.
 */
import { sleep, type Timer } from "../../base/clock.ts";
import type { Logger } from "../../base/logger.ts";
import type { ClusterMode } from "../../cluster/coordination/documents.ts";
import { LOADED_BYTES_MIN } from "../../config/memory-limit.ts";
import type { Store } from "../../store/store.ts";
import type { SharedParts } from "./scratch-server.ts";

const MIB = 1 << 20;
/** A node with less data is taken for one of a test, which has to start fast. */
export const DATA_BYTES_MIN = 32 * MIB;
/** The room below maxmemory that a warm-up needs to begin, and the room at which it ends. */
const BEGIN_ROOM_BYTES = 64 * MIB;
const END_ROOM_BYTES = 44 * MIB;
/** A scratch set takes 100 MiB and 130 descriptors. A replica with less to spare runs a single scratch server. */
const SET_ROOM_BYTES = END_ROOM_BYTES + 100 * MIB;
const SET_OPEN_FILES_MIN = 4096;
const LOOK_MS = 1000;
/** The rest after each round, in which the compilers have the core. */
const REST_MS = 1;
/** A replica rests so many times as long, and has so many times the time. */
const REPLICA_SLOWNESS = 10;

type MeasuredStore = Pick<Store, "statistics">;
type Limit = "time" | "memory" | "role";

/** Loaded only here: an empty server starts sooner. */
async function rehearseLazily(
  parts: SharedParts,
  mayContinue: () => Promise<boolean>,
  mode?: ClusterMode,
) {
  return (await import("./rehearsal.ts")).rehearse(parts, mayContinue, mode);
}

export class WarmUp {
  readonly #parts: SharedParts;
  readonly #log: Logger;
  readonly #rehearse: typeof rehearseLazily;

  constructor(parts: SharedParts, log: Logger, rehearse = rehearseLazily) {
    this.#parts = parts;
    this.#log = log;
    this.#rehearse = rehearse;
  }

  /** Resolves when a server by itself may listen. */
  async beforeServing(store: MeasuredStore): Promise<void> {
    if (this.#isDue(store)) await this.#run(1, () => true);
  }

  /** Warms up once, beside replication. `replicaStore` returns undefined while the node is no replica. */
  whileReplica(replicaStore: () => MeasuredStore | undefined, mode: () => ClusterMode): void {
    const timer: Timer = this.#parts.clock.every(LOOK_MS, () => {
      const store = replicaStore();
      if (store === undefined || !this.#isDue(store)) return;
      timer.cancel();
      const hasRoom =
        this.#roomBytes >= SET_ROOM_BYTES && this.#parts.host.openFilesMax >= SET_OPEN_FILES_MIN;
      void this.#run(
        REPLICA_SLOWNESS,
        () => replicaStore() !== undefined,
        hasRoom ? mode() : undefined,
      );
    });
  }

  #isDue({ statistics }: MeasuredStore): boolean {
    if (process.platform !== "linux" || this.#parts.config.get("engine-warm-up-ms") === 0)
      return false;
    const dataBytes = statistics.tables.plainBytes + statistics.log.bytes;
    return dataBytes >= DATA_BYTES_MIN && this.#roomBytes >= BEGIN_ROOM_BYTES;
  }

  get #roomBytes(): number {
    const { config, processMemory } = this.#parts;
    const usedBytes = processMemory.residentBytes() + (processMemory.lentBytes ?? 0);
    return Math.max(LOADED_BYTES_MIN, config.memoryBytes) - usedBytes;
  }

  /** Never rejects: a node can serve without a warm-up. */
  async #run(slowness: number, hasRole: () => boolean, mode?: ClusterMode): Promise<void> {
    const { clock, config } = this.#parts;
    const startMs = clock.monotonicMs();
    const endMs = startMs + slowness * config.get("engine-warm-up-ms");
    let endedBy: Limit | undefined;
    try {
      const commands = await this.#rehearse(
        this.#parts,
        async () => {
          await sleep(clock, slowness * REST_MS);
          if (!hasRole()) endedBy = "role";
          else if (this.#roomBytes < END_ROOM_BYTES) endedBy = "memory";
          else if (clock.monotonicMs() >= endMs) endedBy = "time";
          return endedBy === undefined;
        },
        mode,
      );
      const ms = Math.round(clock.monotonicMs() - startMs);
      this.#log.info({ commands, ms, endedBy }, "warmed up");
    } catch (error) {
      this.#log.warn(
        { error },
        "cannot warm up, so the first second of commands is slow: set engine-warm-up-ms 0 to skip the attempt",
      );
    }
  }
}
