/** dkv: replica sets of nodes with small segments and tables, so that minutes go through flushes, merges and catch-up by tables. */
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { holdsWithin } from "../../scripts/start/waiting.ts";
import { CLIENT_SLOT_COUNT } from "../../src/base/slots/client-slot.ts";
import { SLOT_COUNT, type SlotHash, slotOf } from "../../src/base/slots/slot.ts";
import type { ClusterMode } from "../../src/cluster/current-topology.ts";
import { peerTlsFlags } from "../support/certificates.ts";
import { SMALL } from "../support/dkv-process.ts";
import { DKV } from "../support/dkv-program.ts";
import { setsSeenBy } from "./cluster-view.ts";
import { GATEWAY_HOST, type LabGateway } from "./gateway-books.ts";
import { LabProcess } from "./lab-process.ts";
import { LabZookeeper } from "./lab-zookeeper.ts";
import { repositoryIn } from "./restored-reads.ts";
import { type LabNode, SENTINEL_PORT, type Target, type TargetOptions } from "./target.ts";

const PORT = 7000;
const PEER_PORT = 17_000;
export const SECRET = "no secret in a laboratory";
const SESSION_MS = 3000;
const FORM_MS_MAX = 90_000;
/** Slow, so that slots are on the move for some time. */
const MOVE_RATE = "512kb";

export class DkvTarget implements Target {
  readonly name = "dkv";
  readonly mode: ClusterMode;
  readonly nodes: readonly LabNode[];
  readonly coordination: LabZookeeper;
  readonly replicationPort = PEER_PORT;
  readonly #options: TargetOptions;
  readonly #slotHash: SlotHash;
  readonly #tlsFlags: readonly string[];

  constructor(options: TargetOptions) {
    this.#options = options;
    this.mode = options.mode;
    this.#slotHash = options.slotHash ?? "crc32";
    this.#tlsFlags = options.hasTls === true ? peerTlsFlags() : [];
    const { network, directory, coordinators } = options;
    this.coordination = new LabZookeeper(network, directory, coordinators);
    this.nodes = options.hosts.map((host, at) => {
      const earlier = options.hosts.slice(0, at).filter((each) => each === host).length;
      const own = join(directory, earlier === 0 ? host : `${host}-${earlier}`);
      mkdirSync(own, { recursive: true });
      const address = { host: network.addressOf(host), port: PORT + earlier };
      const process = new LabProcess(`${own}.log`);
      return { host, address, directory: own, process, program: options.oldProgram };
    });
  }

  async start(): Promise<void> {
    await this.coordination.restart();
    for (const node of this.nodes) this.startNode(node);
    if (!(await holdsWithin(FORM_MS_MAX, () => this.#isFormed(), 100)))
      throw new Error("the cluster does not form in time");
  }

  startNode(node: LabNode, under: readonly string[] = []): void {
    const { sets, nodesPerSet, writeQuorum, network, directory, hasBackup } = this.#options;
    const { spreadsPrimaries = false } = this.#options;
    const settings = {
      port: `${node.address.port}`,
      bind: node.address.host,
      "protected-mode": "no",
      dir: node.directory,
      "cluster-enabled": "yes",
      "cluster-mode": this.mode,
      "cluster-slot-hash": this.#slotHash,
      zookeeper: this.coordination.address,
      "peer-port": `${PEER_PORT + node.address.port - PORT}`,
      "replication-factor": `${nodesPerSet}`,
      "write-quorum": `${writeQuorum}`,
      "cluster-initial-sets": `${sets}`,
      "cluster-announce-ip": node.address.host,
      "cluster-secret": SECRET,
      "cluster-zookeeper-session-timeout": `${SESSION_MS}`,
      "cluster-redirect": "auto",
      "cluster-move-rate": MOVE_RATE,
      // Every lookup in a table then waits for the disk. Earlier versions lack the directive.
      ...(node.program === undefined && { "engine-direct-reads": "yes" }),
      ...(this.mode === "plain" && { "sentinel-port": `${SENTINEL_PORT}` }),
      ...(this.#options.announcesPrimary === true && { "cluster-announce-role": "primary" }),
      ...(spreadsPrimaries && { "cluster-machine": `m${this.nodes.indexOf(node) % nodesPerSet}` }),
      ...(spreadsPrimaries && node.program === undefined && { "cluster-spread-primaries": "yes" }),
      ...(hasBackup === true && { "backup-to": repositoryIn(directory), "backup-interval": "1s" }),
    };
    const words = Object.entries(settings).flatMap(([name, value]) => [`--${name}`, value]);
    const program = node.program === undefined ? DKV : [node.program];
    const flags = [...words, ...SMALL, ...this.#tlsFlags];
    node.process.start([...network.under(node.host), ...under, ...program, ...flags]);
  }

  startGateway(): LabGateway {
    const { network, directory } = this.#options;
    const address = { host: network.addressOf(GATEWAY_HOST), port: PORT };
    const process = new LabProcess(join(directory, `${GATEWAY_HOST}.log`));
    const ports = ["--port", `${PORT}`, "--bind", address.host, "--protected-mode", "no"];
    const cluster = ["--zookeeper", this.coordination.address, "--cluster-secret", SECRET];
    const flags = [...ports, ...cluster, ...this.#tlsFlags];
    process.start([...network.under(GATEWAY_HOST), ...DKV, "gateway", ...flags]);
    return { address, process };
  }

  /** A node without a directory registers as a new one, and is taken in where a member is missing. */
  async readmit(): Promise<void> {}

  slotOf(key: string): number {
    const bytes = Buffer.from(key);
    return slotOf(bytes, 0, bytes.length, this.#slotHash) * (CLIENT_SLOT_COUNT / SLOT_COUNT);
  }

  async #isFormed(): Promise<boolean> {
    const seen = this.nodes.map((node) => setsSeenBy(node, this).catch(() => []));
    return (await Promise.all(seen)).every((sets) => sets.length === this.#options.sets);
  }
}
