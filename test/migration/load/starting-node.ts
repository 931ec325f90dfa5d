/** A node by itself within this process, started as main.ts starts it, on a disk in memory that has Redis's files. */

import { divideMemory } from "../../../src/app/node/memory-plan.ts";
import type { NodeParts, RunningNode } from "../../../src/app/node/node-parts.ts";
import { startStandalone } from "../../../src/app/node/standalone-node.ts";
import type { LogFields, RootLogger } from "../../../src/base/logger.ts";
import { MemoryAccount } from "../../../src/base/memory/memory-account.ts";
import { SystemProcessMemory } from "../../../src/base/memory/process-memory.ts";
import { SystemHost } from "../../../src/base/process/host.ts";
import { Config } from "../../../src/config/config.ts";
import { InlineExecutor } from "../../../src/lsm/worker/storage-executor.ts";
import type { Server } from "../../../src/server/server.ts";
import { freePort } from "../../support/dkv-process.ts";
import { RawConnection } from "../../support/raw-connection.ts";
import { type DiskImage, TracedFileSystem } from "../../support/traced-file-system.ts";
import { type Contents, contentsOf } from "./contents.ts";
import { StillClock } from "./loading-server.ts";

const KIB = 1024;
export const DIRECTORY = "/data";

/** Names count from the data directory. Texts have one character per byte. */
export function imageOf(files: Readonly<Record<string, string | Uint8Array>>): DiskImage {
  return new Map(
    Object.entries(files).map(([name, content]) => [
      `${DIRECTORY}/${name}`,
      typeof content === "string" ? Buffer.from(content, "latin1") : content,
    ]),
  );
}

export class StartingNode {
  readonly port = freePort();
  readonly clock = new StillClock();
  readonly fileSystem: TracedFileSystem<undefined>;
  readonly parts: NodeParts;
  /** The messages of the log with their fields; a warning begins with "!". */
  readonly lines: string[] = [];
  #running: RunningNode | undefined = undefined;

  constructor(image: DiskImage, flags: readonly string[] = []) {
    const place = ["--bind", "127.0.0.1", "--port", `${this.port}`, "--dir", DIRECTORY];
    const sizes = ["--maxmemory", "16gb", "--engine-block-cache-percent", "1"];
    const config = Config.load({ argv: [...place, ...sizes, ...flags], environment: {} });
    const fileSystem = new TracedFileSystem(image, () => undefined);
    const small = { segmentBytes: 256 * KIB, segmentPoolBytes: 1024 * KIB };
    this.fileSystem = fileSystem;
    this.parts = {
      config,
      fileSystem,
      logger: this.#logger(),
      clock: this.clock,
      directory: DIRECTORY,
      executor: new InlineExecutor(fileSystem),
      plan: { ...divideMemory(config), ...small, valueBytesMax: 1024 * KIB },
      account: new MemoryAccount(16384 * KIB),
      host: new SystemHost(),
      processMemory: new SystemProcessMemory(),
      random: (bytes) => crypto.getRandomValues(new Uint8Array(bytes)),
      onShutdown: () => undefined,
      onFatal: (error) => {
        throw error;
      },
    };
  }

  #logger(): RootLogger {
    const write = (mark: string) => (fields: LogFields, message: string) => {
      // Stalls depend on the machine's load.
      if (message.startsWith("the event loop stalled")) return;
      this.lines.push(`${mark}${message} ${JSON.stringify(fields)}`);
    };
    const nothing = () => undefined;
    const logger: RootLogger = {
      ...{ debug: nothing, info: write(""), warn: write("!"), error: write("!") },
      ...{ child: () => logger, setLevel: nothing, reopen: nothing },
    };
    return logger;
  }

  get warnings(): string {
    return this.lines.filter((line) => line.startsWith("!")).join("\n");
  }

  get server(): Server {
    return this.#running!.server;
  }

  /** Resolves when the node is ready. */
  async start(): Promise<this> {
    this.#running = await startStandalone(this.parts);
    return this;
  }

  async stop(): Promise<void> {
    await this.#running?.stop();
  }

  /** Starts the node unless it runs, reads all its data, and stops it. */
  async contents(): Promise<Contents> {
    if (this.#running === undefined) await this.start();
    const connection = await RawConnection.open(this.port);
    try {
      return await contentsOf(connection);
    } finally {
      connection.close();
      await this.stop();
    }
  }
}
