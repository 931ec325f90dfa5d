/**
 * A server with a store in memory. It shares only the clock and the ring with the node.
 *
 * Compiled code is specific to the classes that it has seen. So this server has real sockets and files: socket pairs, which
 * no other process can reach, and anonymous files.
 */
import { AnonymousFiles } from "../../base/disk/anonymous-files.ts";
import { createLogger } from "../../base/logger.ts";
import { MemoryAccount } from "../../base/memory/memory-account.ts";
import { Config } from "../../config/config.ts";
import { TurnExecutor } from "../../lsm/worker/turn-executor.ts";
import { Server } from "../../server/server.ts";
import { openStore } from "../../store/open-store.ts";
import type { Store } from "../../store/store.ts";
import { divideMemory } from "../node/memory-plan.ts";
import { type NodeParts, serverOptions, storeOptions } from "../node/node-parts.ts";
import type { SocketPairs } from "./socket-pairs.ts";

export type SharedParts = Pick<
  NodeParts,
  "clock" | "config" | "host" | "processMemory" | "random" | "ring"
>;

export interface ScratchOptions {
  readonly shared: SharedParts;
  readonly pairs: SocketPairs;
  onFatal(error: Error): void;
}

/** The servers of a rehearsal. Each of its runs has another writer. */
export interface ScratchStages {
  /** The writer, and then a replica if there are any. Empty until they serve. */
  readonly servers: readonly Server[];
  /** Begins the next stage. The caller calls close(), also if this fails. */
  advance(): Promise<void>;
  close(): Promise<void>;
}

const KIB = 1024;
/** Small enough that tables are written, and that their blocks do not all stay cached. */
const SEGMENT_BYTES = 512 * KIB;
const SEGMENT_COUNT = 4;
const CACHE_BYTES = 256 * KIB;
const STORE_RANDOM_BYTES = 24;
/** The directives that choose between paths of the common commands. */
const COPIED = [
  "appendfsync",
  "cluster-slot-hash",
  "engine-compression",
  "maxmemory-policy",
  "read-mode",
] as const;

export function scratchParts(
  { shared, pairs, onFatal }: ScratchOptions,
  fileSystem: AnonymousFiles,
  flags: readonly string[] = [],
): NodeParts {
  const { clock, host, processMemory, random, ring } = shared;
  const argv = COPIED.flatMap((name) => [`--${name}`, shared.config.get(name)]);
  const config = Config.load({
    argv: [...argv, "--maxmemory", `${shared.config.memoryBytes}`, ...flags],
    environment: {},
  });
  const plan = divideMemory(config);
  return {
    config,
    logger: createLogger({ level: "nothing", file: "" }),
    clock,
    ring,
    scratchNetwork: pairs,
    fileSystem,
    directory: "/scratch",
    executor: new TurnExecutor(fileSystem, clock),
    plan: {
      ...plan,
      segmentBytes: SEGMENT_BYTES,
      segmentPoolBytes: SEGMENT_COUNT * SEGMENT_BYTES,
      tuning: { ...plan.tuning, cacheBytes: CACHE_BYTES, isMerging: false, partitions: 1 },
    },
    account: new MemoryAccount(config.memoryBytes),
    host,
    processMemory,
    random,
    onShutdown: () => undefined,
    onFatal,
  };
}

export class ScratchServer implements ScratchStages {
  readonly #options: ScratchOptions;
  #files: AnonymousFiles | undefined = undefined;
  #store: Store | undefined = undefined;
  readonly servers: Server[] = [];

  constructor(options: ScratchOptions) {
    this.#options = options;
  }

  async advance(): Promise<void> {
    await this.close();
    this.#files = new AnonymousFiles();
    const parts = scratchParts(this.#options, this.#files);
    const { store } = await openStore({
      ...storeOptions(parts),
      random: parts.random(STORE_RANDOM_BYTES),
      backup: undefined,
      onCommitted: () => this.servers[0]?.onCommitted(),
    });
    this.#store = store;
    this.servers.push(new Server({ ...serverOptions(parts), store, onInput: () => undefined }));
  }

  async close(): Promise<void> {
    const [server] = this.servers;
    try {
      server?.killSessions();
      await server?.stop();
      await this.#store?.close();
    } finally {
      this.servers.pop();
      this.#store = undefined;
      this.#files?.removeAll();
    }
  }
}
