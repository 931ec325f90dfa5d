/**
 * Keeps records from nodes that cannot read them. An older node cannot know what it lacks, so the newer one refuses.
 * base/record/formats.ts says which version reads which format, and each node's document has its version.
 *
 *     a record needs a later format   refused while any node reads less, spares included
 *     frames, checkpoints             none go to a node that reads less than the log's format. It gets no heartbeats either, so
 *                                     its writer never hears it: it becomes no member, and a member is dropped
 *     moves of slots                  wait while a node of the destination reads less than the source's log
 *
 * A node that is older than OLDEST_PEER gets no link at all (old-peers.ts).
 *
 * A log that has a format goes on with it, so an old node that joins later stops no client.
 */

import type { Logger } from "../base/logger.ts";
import { FORMATS, type FormatRow, formatOfVersion } from "../base/record/formats.ts";
import { Refusal } from "../base/reply-errors.ts";
import type { CurrentTopology } from "./current-topology.ts";
import type { Peers } from "./member/frame-shipper.ts";
import { nodesOf, type Topology, type TopologyNode } from "./topology.ts";

const NO_FRAMES = new Uint8Array(0);

function formatOf({ version }: TopologyNode, formats: readonly FormatRow[]): number {
  return version === undefined ? formats.at(-1)!.format : formatOfVersion(version, formats);
}

function nameOf({ id, host, port }: TopologyNode): string {
  return `node ${id} at ${host}:${port}`;
}

/** A lost node stays in its set's document, and holds the gate shut, until an operator removes it. */
function adviceFor({ health }: TopologyNode): string {
  const forget = health === "fail" ? ", or CLUSTER FORGET it if it is gone for good" : "";
  return `upgrade it first${forget}`;
}

/** Returns the nodes that read less than `format`: those of replica sets, and the spares that are present. */
export function nodesBelow(topology: Topology, format: number, formats = FORMATS): TopologyNode[] {
  const spares = topology.spares.filter(({ health }) => health !== "fail");
  return [...topology.nodes, ...spares].filter((node) => formatOf(node, formats) < format);
}

/** Returns the error for a record that would raise a log to `format`; undefined if all nodes read that. */
export function refusalOfFormat(
  topology: Topology,
  format: number,
  formats = FORMATS,
): Refusal | undefined {
  const [node] = nodesBelow(topology, format, formats);
  if (node === undefined) return undefined;
  const { brings } = formats.find((row) => row.format === format)!;
  return new Refusal(
    `ERR a node of the cluster runs dkv ${node.version}, which has no ${brings}: ${adviceFor(node)} (${nameOf(node)})`,
  );
}

/** Returns the error for FINALIZE; undefined if all nodes are upgraded. A node that is down may return with an older version. */
export function whyNotFinalize(topology: Topology): string | undefined {
  const [older] = nodesBelow(topology, FORMATS.at(-1)!.format);
  if (older !== undefined)
    return `ERR ${nameOf(older)} runs dkv ${older.version}: ${adviceFor(older)}`;
  const down = topology.nodes.find(({ health }) => health === "fail");
  return (
    down && `ERR ${nameOf(down)} is down: start it, or CLUSTER FORGET it if it is gone for good`
  );
}

export interface FormatGateOptions {
  readonly nodeId: string;
  readonly topology: CurrentTopology;
  readonly logger: Logger;
  /** Returns the format of this node's log. */
  logFormat(): number;
  readonly formats?: readonly FormatRow[];
}

interface Reader {
  readonly node: TopologyNode;
  readonly format: number;
}

export class FormatGate {
  readonly #options: FormatGateOptions;
  readonly #formats: readonly FormatRow[];
  /** What each node reads, by id. Cached until the next topology. */
  readonly #readers = new Map<string, Reader>();
  /** The last warning about each node, by id. */
  readonly #warnings = new Map<string, string>();

  constructor(options: FormatGateOptions) {
    this.#options = options;
    this.#formats = options.formats ?? FORMATS;
    options.topology.onChange(() => this.#follow());
  }

  get logFormat(): number {
    return this.#options.logFormat();
  }

  /** Returns true if the node reads this node's log. Warns once if it does not. Called for each message with frames. */
  maySendTo(nodeId: string): boolean {
    const { logFormat } = this;
    const reader = this.#readers.get(nodeId) ?? this.#findReader(nodeId);
    if (reader === undefined) return logFormat === this.#formats[0]!.format;
    if (reader.format >= logFormat) return true;
    const problem = this.#problemOf(reader.node, logFormat);
    if (this.#warnings.get(nodeId) !== problem)
      this.#options.logger.warn({ node: nodeId }, `a node gets no data from here: ${problem}`);
    this.#warnings.set(nodeId, problem);
    return false;
  }

  /** Returns true if every node of the replica set reads this node's log. */
  maySendToSet(setId: string): boolean {
    return this.#nodesOf(setId).every(({ id }) => this.maySendTo(id));
  }

  /**
   * Returns the reason why no slots may go from one set to the other; undefined if they may. Only the nodes of the source
   * know its log's format. Other nodes assume the latest one that its writer reads.
   */
  whyNoMove(sourceId: string, destinationId: string): string | undefined {
    const { nodeId, topology } = this.#options;
    const [writer] = this.#nodesOf(sourceId);
    const assumed = writer === undefined ? 0 : formatOf(writer, this.#formats);
    const format = topology.value.setOf(nodeId)?.id === sourceId ? this.logFormat : assumed;
    const node = this.#nodesOf(destinationId).find(
      (each) => formatOf(each, this.#formats) < format,
    );
    return node && this.#problemOf(node, format);
  }

  /** Returns `peers` without the messages that would bring this node's log to an older node. */
  guard(peers: Peers): Peers {
    return {
      send: (to, message, frames) => {
        const isOfLog = message.type === "append" || message.type === "fetch-reply";
        if (!isOfLog || this.maySendTo(to)) return peers.send(to, message, frames);
        if (message.type === "append") return true;
        // The claimant yields to a node that has frames and cannot send them (replication/claim.ts).
        const nothing = { isAvailable: false, runs: [], last: message.previous.index };
        return peers.send(to, { ...message, ...nothing }, frames && NO_FRAMES);
      },
    };
  }

  #problemOf(node: TopologyNode, format: number): string {
    return `${nameOf(node)} runs dkv ${node.version}, which cannot read format ${format}: ${adviceFor(node)}`;
  }

  /** The writer comes first. */
  #nodesOf(setId: string): TopologyNode[] {
    const set = this.#options.topology.value.sets.find(({ id }) => id === setId);
    return set === undefined ? [] : nodesOf(set);
  }

  #findReader(nodeId: string): Reader | undefined {
    const node = this.#options.topology.value.nodeOf(nodeId);
    if (node === undefined) return undefined;
    const reader = { node, format: formatOf(node, this.#formats) };
    this.#readers.set(nodeId, reader);
    return reader;
  }

  #follow(): void {
    const { value } = this.#options.topology;
    this.#readers.clear();
    for (const id of this.#warnings.keys())
      if (value.nodeOf(id) === undefined) this.#warnings.delete(id);
  }
}
