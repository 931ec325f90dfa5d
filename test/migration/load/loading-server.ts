/** A server within this process, on a disk in memory and with small limits, into which tests load RDB files. */

import { SystemClock, type Timer } from "../../../src/base/clock.ts";
import { createLogger } from "../../../src/base/logger.ts";
import { MemoryAccount } from "../../../src/base/memory/memory-account.ts";
import { SystemProcessMemory } from "../../../src/base/memory/process-memory.ts";
import { SystemHost } from "../../../src/base/process/host.ts";
import { Config } from "../../../src/config/config.ts";
import { type LoadPlan, loadRdb } from "../../../src/migration/load/load-rdb.ts";
import { ImportReport } from "../../../src/rdb/import-report.ts";
import { type ObstacleKind, Obstacles } from "../../../src/rdb/obstacles.ts";
import { Server } from "../../../src/server/server.ts";
import { checkDirectory } from "../../../src/store/check/check-directory.ts";
import type { OpeningOptions } from "../../../src/store/open-store.ts";
import { memoryStoreOptions } from "../../store/memory-store.ts";
import { freePort } from "../../support/dkv-process.ts";
import { MemoryFileSystem } from "../../support/memory-file-system.ts";
import { askValue, RawConnection, type ReplyValue } from "../../support/raw-connection.ts";
import { openStore } from "../../support/store-parts.ts";
import { fileOf } from "./rdb-bytes.ts";

const MIB = 1 << 20;
/** 2001: before every expiry that a real file has. */
export const START_MS = 1_000_000_000_000;

/** Its wall clock moves only when a test says so. */
export class StillClock extends SystemClock {
  nowMs = START_MS;
  #skippedMs = 0;
  /** Each timer then takes ten seconds more by the monotonic clock, so a long wait ends soon. */
  isHurried = false;

  override monotonicMs(): number {
    return super.monotonicMs() + this.#skippedMs;
  }

  override after(ms: number, action: () => void): Timer {
    if (this.isHurried) this.#skippedMs += 10_000;
    return super.after(ms, action);
  }

  override wallMs(): number {
    return this.nowMs;
  }
}

/** `dkv check` asks for the folders. */
class DiskWithFolders extends MemoryFileSystem {
  override exists(path: string): boolean {
    return super.exists(path) || ["/data", "/data/tables", "/data/wal"].includes(path);
  }
}

export type LoadOptions = Partial<LoadPlan> & { readonly skipped?: readonly ObstacleKind[] };

export class LoadingServer {
  readonly clock = new StillClock();
  readonly fileSystem = new DiskWithFolders();
  readonly options: OpeningOptions = {
    ...memoryStoreOptions(this.fileSystem),
    clock: this.clock,
    account: new MemoryAccount(16 * MIB),
    valueBytesMax: MIB,
    minFreeDiskBytes: () => this.minFreeBytes,
    onCommitted: () => this.server?.onCommitted(),
  };
  minFreeBytes = 0;
  server!: Server;
  connection!: RawConnection;

  static async start(flags: readonly string[] = []): Promise<LoadingServer> {
    const made = new LoadingServer();
    const port = freePort();
    const argv = ["--bind", "127.0.0.1", "--port", `${port}`, ...flags];
    made.server = new Server({
      ...made.options,
      store: (await openStore(made.options)).store,
      config: Config.load({ argv, environment: {} }),
      logger: createLogger({ level: "nothing", file: "" }),
      host: new SystemHost(),
      processMemory: new SystemProcessMemory(),
      runId: "a".repeat(40),
      onShutdown: () => undefined,
    });
    made.server.listen();
    made.connection = await RawConnection.open(port);
    return made;
  }

  ask(...words: string[]): Promise<ReplyValue> {
    return askValue(this.connection, ...words);
  }

  /** Deletes all data, and loads the file. */
  async load(bytes: Uint8Array, { skipped = [], ...plan }: LoadOptions = {}) {
    await this.ask("FLUSHALL");
    await this.ask("FUNCTION", "FLUSH");
    const report = new ImportReport(new Obstacles(skipped));
    const { context: server } = this.server;
    const loaded = await loadRdb({
      server,
      file: fileOf(bytes),
      report,
      keepsExpired: false,
      ...plan,
    });
    return { ...loaded, report };
  }

  /** Returns what `dkv check` finds wrong in the directory. */
  async stop(): Promise<readonly unknown[]> {
    this.connection.close();
    await this.server.stop();
    await this.server.context.store.close();
    return checkDirectory({ ...this.options, onProgress: () => undefined }).damage;
  }
}
