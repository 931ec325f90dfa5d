/** The parts of which every kind of node is built. main.ts and playground.ts make them. */

import { INVARIANTS } from "../../base/assert.ts";
import type { Clock } from "../../base/clock.ts";
import type { FileSystem } from "../../base/disk/file-system.ts";
import { SPILL_KEY_BYTES, SpillFile } from "../../base/disk/spill-file.ts";
import type { RootLogger } from "../../base/logger.ts";
import type { MemoryAccount } from "../../base/memory/memory-account.ts";
import type { ProcessMemory } from "../../base/memory/process-memory.ts";
import type { TlsCredentials } from "../../base/net/tls-credentials.ts";
import type { Host } from "../../base/process/host.ts";
import type { SocketRing } from "../../base/ring/socket-ring.ts";
import type { StoreLogOptions } from "../../cluster/member/store-log.ts";
import type { PeerNetwork } from "../../cluster/transport/socket-transport.ts";
import type { Config } from "../../config/config.ts";
import type { StorageExecutor } from "../../lsm/worker/storage-executor.ts";
import { DumpFile } from "../../migration/export/dump-file.ts";
import { LiveExport } from "../../migration/export/live-export.ts";
import { SnapshotExports } from "../../migration/export/snapshot-export.ts";
import { openIndexes } from "../../search/index/indexes.ts";
import { keptLogFilesMax } from "../../server/ports/admission.ts";
import type { Server, ServerOptions } from "../../server/server.ts";
import { readOnlyMemoryBytes } from "../../store/open-read-only.ts";
import type { SlowCause } from "../../store/store-options.ts";
import { Boundary } from "../../store/units/boundary.ts";
import { RESERVE_BYTES } from "../../wal/log-room.ts";
import { dataLimitOf } from "./data-limit.ts";
import { type MemoryPlan, sketchBytesOf } from "./memory-plan.ts";

const SLOW_MESSAGES: Readonly<Record<SlowCause, string>> = {
  healing:
    "writes are slowed, so that a node can become a member of the replica set. If this lasts, raise cluster-checkpoint-rate, or check the disk and the network of that node",
  compaction:
    "writes are slowed to the rate of compaction. If this lasts, check engine-compaction-rate, use a faster disk or add a replica set",
  flush:
    "writes are slowed to the rate of flushes. If this lasts, use a faster disk or add a replica set",
  eviction:
    "writes are slowed to the rate of eviction. If this lasts, raise max-data or enlarge the disk",
  disk: "writes are slowed: the disk has no room for the next compaction. Delete keys or free some space",
  damage:
    "writes are slowed: compaction cannot pass a damaged table. Replace this node's data from a replica or a backup",
  replica:
    "compaction on this replica is far behind, which slows its reads. If this lasts, give it a disk as fast as the primary's",
};

export interface NodeParts {
  readonly config: Config;
  readonly logger: RootLogger;
  readonly clock: Clock;
  /** Serves the clients' sockets; `clock` is then the ring's. Undefined: the runtime serves them. */
  readonly ring?: SocketRing | undefined;
  /** Set for a scratch node of a warm-up. It opens no port, and leaves the process's memory to the real node. */
  readonly scratchNetwork?: PeerNetwork;
  /** Undefined: nothing uses TLS. */
  readonly tls?: TlsCredentials | undefined;
  readonly fileSystem: FileSystem;
  /** The data directory. It exists, and no other process uses it. */
  readonly directory: string;
  readonly executor: StorageExecutor;
  readonly plan: MemoryPlan;
  readonly account: MemoryAccount;
  readonly host: Host;
  readonly processMemory: ProcessMemory;
  /** The environment, for the keys of S3. */
  readonly variables?: Readonly<Record<string, string | undefined>>;
  random(bytes: number): Uint8Array;
  /** Called when a client sends SHUTDOWN. */
  onShutdown(): void;
  /** Undefined if the node has no process of its own. */
  readonly restart?: {
    /** Returns the reason why a new start would not get its configuration; undefined if it would. */
    whyNot(): string | undefined;
    /** Stops the node, and starts it again. */
    begin(how: "with data" | "without data"): void;
    /** Starts the program again at once, as after a crash. Returns only if the process has been asked to stop. */
    force(): void;
  };
  /** Called if the process must end without acknowledging anything more. */
  onFatal(error: Error): void;
}

export interface RunningNode {
  readonly server: Server;
  /** The port for clients. */
  readonly port: number;
  /** Answers the commands that are running, hands over the writer role, and syncs everything. */
  stop(): Promise<void>;
}

const RUN_ID_BYTES = 20;

const COMPACT_MESSAGES = {
  started: "COMPACT has started",
  running: "COMPACT is running",
  ok: "COMPACT is done",
  "no-room":
    "COMPACT has ended early: the disk has no room for its next step. Free some space, and send it again",
  damage:
    "COMPACT has left out damaged tables. Replace this node's data from a replica or a backup",
  interrupted: "COMPACT was interrupted. Send it again",
};

type CommonStoreOptions = Omit<StoreLogOptions, "random" | "replication" | "onCommitted">;

/** The options of the store that are the same for all kinds of nodes. */
export function storeOptions(parts: NodeParts): CommonStoreOptions {
  const { config, logger, clock, fileSystem, directory, executor, plan, account } = parts;
  const log = logger.child("server");
  const limitBytes = dataLimitOf(config, log);
  return {
    fileSystem,
    directory,
    clock,
    executor,
    account,
    boundary: INVARIANTS ? undefined : new Boundary({ clock, logger: log }),
    onFatal: parts.onFatal,
    ...plan,
    keptFilesMax: keptLogFilesMax(parts.host.openFilesMax, config),
    slotHash: config.get("cluster-slot-hash"),
    syncPolicy: config.get("appendfsync"),
    compression: () => config.get("engine-compression"),
    minFreeDiskBytes: () => config.get("min-free-disk"),
    scrubSeconds: () => config.get("engine-scrub-seconds"),
    eviction: () => ({
      policy: config.get("maxmemory-policy"),
      limitBytes,
      diskSharers: config.get("machine-nodes"),
      samples: config.get("maxmemory-samples"),
      logFactor: config.get("lfu-log-factor"),
      decayMinutes: config.get("lfu-decay-time"),
      sketchBytes: sketchBytesOf(config),
    }),
    onDamage: (error) => log.error({ error }, "data on the disk is damaged"),
    onDiskFull: (error) =>
      log.warn({ error }, "no room on the disk for tables: writing them is tried again"),
    onSlowed: (report) => {
      if (report === undefined) log.info({}, "storage keeps up with writes again");
      // Any load at full speed meets the rate of flushes.
      else
        log[report.cause === "flush" ? "info" : "warn"]({ ...report }, SLOW_MESSAGES[report.cause]);
    },
    openIndexes,
    onCompact: ({ state, ...figures }) =>
      log[state === "no-room" || state === "damage" ? "warn" : "info"](
        figures,
        COMPACT_MESSAGES[state],
      ),
    logReserveBytes: RESERVE_BYTES,
    onLogCut: (cutBytes, frame) =>
      log.warn(
        { cutBytes, frame },
        "the log ended in an incomplete write, which was cut off. Unless the server has crashed or lost power, check the disk",
      ),
    onRecovering: (done, total) => log.info({ done, total }, "replaying the log"),
  };
}

/** The options of the server that are the same for all kinds of nodes. */
export function serverOptions(parts: NodeParts): Omit<ServerOptions, "store"> {
  const { account, config, clock, logger, host, processMemory, onShutdown, onFatal } = parts;
  const named = { ...parts, logger: logger.child("server") };
  const childBytes = readOnlyMemoryBytes(parts.plan.segmentBytes);
  const exports = new SnapshotExports({ ...named, childBytes });
  return {
    account,
    config,
    clock,
    host,
    processMemory,
    onShutdown,
    onFatal,
    logger: logger.child("server"),
    rdbSender: new LiveExport({ ...named, exports }),
    dumpWriter: new DumpFile({ ...named, exports }),
    spill: new SpillFile({
      ...parts,
      key: parts.random(SPILL_KEY_BYTES),
      bytesMax: () => config.get("max-spill"),
      minFreeDiskBytes: () => config.get("min-free-disk"),
    }),
    ring: parts.ring,
    tls: parts.tls,
    runId: Buffer.from(parts.random(RUN_ID_BYTES)).toString("hex"),
  };
}
