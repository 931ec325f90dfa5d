/**
 * A replica set of scratch nodes, with an ensemble in memory and socket pairs between them.
 *
 *     first stage: three nodes ──► the writer ends ──► second stage: a former replica leads, and misses a member
 *
 * The second stage is what a node meets after a failover.
 */
import { AnonymousFiles } from "../../base/disk/anonymous-files.ts";
import type { ClusterMode } from "../../cluster/coordination/documents.ts";
import { MemoryCoordinator } from "../../cluster/coordination/memory-coordinator.ts";
import { MemoryEnsemble } from "../../cluster/coordination/memory-ensemble.ts";
import type { Server } from "../../server/server.ts";
import { ClusterServer } from "../cluster/cluster-server.ts";
import { nodeSettings } from "../node/cluster-settings.ts";
import { type ScratchOptions, type ScratchStages, scratchParts } from "./scratch-server.ts";

const NODE_COUNT = 3;
/** The nodes share one thread, so silence only means that it is busy. */
const PATIENCE_MS = 20_000;
const FLAGS = [
  // The collector counts the address space of Lua, an eighth of this, and lets as much garbage gather.
  ...["--maxmemory", "128mb"],
  ...["--cluster-enabled", "yes", "--bind", "127.0.0.1", "--cluster-redirect", "forward"],
  ...["--replication-factor", `${NODE_COUNT}`, "--write-quorum", "2"],
  ...["--cluster-writer-timeout", `${PATIENCE_MS}`, "--cluster-quorum-timeout", `${PATIENCE_MS}`],
];

export class ScratchSet implements ScratchStages {
  readonly #options: ScratchOptions;
  readonly #mode: ClusterMode;
  readonly #files: AnonymousFiles[] = [];
  readonly #nodes = new Map<ClusterServer, MemoryCoordinator>();

  constructor(options: ScratchOptions, mode: ClusterMode) {
    this.#options = options;
    this.#mode = mode;
  }

  get servers(): Server[] {
    const writer = this.#writer;
    const replica = [...this.#nodes.keys()].find(({ member }) => member?.hearsWriter);
    return writer && replica ? [writer.server, replica.server] : [];
  }

  async advance(): Promise<void> {
    if (this.#nodes.size === 0) {
      const ensemble = new MemoryEnsemble(this.#options.shared.clock);
      for (let port = 1; port <= NODE_COUNT; port++) await this.#start(ensemble, port);
    } else if (this.#writer !== undefined) await this.#stop(this.#writer);
  }

  async close(): Promise<void> {
    try {
      await Promise.all([...this.#nodes.keys()].map((node) => this.#stop(node)));
    } finally {
      for (const files of this.#files) files.removeAll();
    }
  }

  get #writer(): ClusterServer | undefined {
    return [...this.#nodes.keys()].find(({ member }) => member?.isServing);
  }

  async #start(ensemble: MemoryEnsemble, port: number): Promise<void> {
    const files = new AnonymousFiles();
    this.#files.push(files);
    const flags = [...FLAGS, "--cluster-mode", this.#mode, "--port", `${port}`];
    const parts = scratchParts(this.#options, files, flags);
    const settings = nodeSettings(parts.config, { addresses: [], readText: () => "" });
    const { clock } = parts;
    const coordinator = new MemoryCoordinator(ensemble, { clock, sessionTimeoutMs: PATIENCE_MS });
    try {
      this.#nodes.set(await ClusterServer.start(parts, settings, coordinator), coordinator);
    } catch (error) {
      await coordinator.close();
      throw error;
    }
  }

  async #stop(node: ClusterServer): Promise<void> {
    // Without its coordinator a writer does not hand over.
    await this.#nodes.get(node)!.close();
    this.#nodes.delete(node);
    node.server.killSessions();
    await node.stop();
  }
}
