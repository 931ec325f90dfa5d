/**
 * Judges each unknown outcome that a client gets from a node that is still alive: the reply UNKNOWN, or the end of its connection.
 * A client's own timeout is none. The audit sees only what clients see, and the nodes' logs.
 *
 * The node needs one of the reasons of #reasonOf(), and has to count the outcome. That holds for a writer's own clients, too.
 * Only with `cluster-write-in-doubt close` may a node that was a writer end a connection in place of a refusal.
 */
import { RECEIPT_FORMAT } from "../../../src/base/record/formats.ts";
import { outcomeWaitMs } from "../../../src/execution/node-authority.ts";
import { LOST, WITHDRAWN } from "../../../src/execution/withdraw-replies.ts";
import { partsOf } from "../../support/store-parts.ts";
import { CONNECTION_END, type Command, type DoubtWatcher } from "../cluster/client-link.ts";
import type { ClusterNodes } from "../cluster/cluster-nodes.ts";
import { type ClusterServer, QUORUM_TIMEOUT_MS } from "../cluster/cluster-server.ts";
import type { ClusterSwarm } from "../cluster/cluster-swarm.ts";
import type { NetworkHost } from "../network.ts";

/** A forwarder may not have heard of the frames of this time. */
const FLOOR_AGE_MICROS = 5_000_000;
const SAMPLE_MICROS = 100_000;
/** A wrong clock ends a time limit earlier. */
const TIME_SHARE_MIN = 0.7;
const OF_WRITER = WITHDRAWN.write.toString().trimEnd();
const PARTLY_LOST = LOST.beyond.toString().trimEnd();

export type DoubtReason = "time limit" | "deleted log" | "no receipts" | "retired set" | "other";

/** The state of all sets at one time. */
interface Sample {
  readonly micros: number;
  /** The lowest of each set's nodes. */
  readonly commitIndexes: ReadonlyMap<string, number>;
  readonly hasReceipts: boolean;
}

/** When the commands were sent, and the sets that their node has known then. */
interface Start {
  readonly startMicros: number;
  readonly setIds: ReadonlySet<string>;
}

function setIdsAt({ node }: ClusterServer): Set<string> {
  return new Set(node.topology.value.sets.map(({ id }) => id));
}

function selectsInTransaction(commands: readonly Command[]): boolean {
  const names = commands.map(([name]) => name);
  return names.includes("MULTI") && names.lastIndexOf("SELECT") > names.indexOf("MULTI");
}

export class DoubtAudit implements DoubtWatcher {
  readonly #nodes: ClusterNodes;
  readonly #swarm: ClusterSwarm;
  readonly #isStrict: boolean;
  readonly #samples: Sample[] = [];
  readonly #toldBy = new WeakMap<ClusterServer, number>();
  /** The reason of each unknown outcome. */
  readonly reasons: DoubtReason[] = [];

  /** Without `isStrict` it only counts: damaged disks, takeovers and lost ensembles have reasons that it does not know. */
  constructor(nodes: ClusterNodes, swarm: ClusterSwarm, isStrict: boolean) {
    this.#isStrict = isStrict;
    this.#nodes = nodes;
    this.#swarm = swarm;
  }

  watch(host: NetworkHost, commands: readonly Command[]): (told: string) => void {
    const server = this.#nodes.servers.get(host.name);
    const startMicros = host.nowMicros();
    if (server?.life !== host) return () => undefined;
    this.#sample(startMicros);
    const { termCount } = server;
    const setIds = setIdsAt(server);
    const wasWriter = server.member?.role === "writer";
    return (told) => {
      const mayBeDirect = wasWriter || server.termCount > termCount;
      if (told === CONNECTION_END && this.#swarm.endsInDoubt && mayBeDirect) return;
      if (told === PARTLY_LOST && selectsInTransaction(commands)) return;
      if (host.isAlive) this.#judge(server, told, { startMicros, setIds });
    };
  }

  #judge(server: ClusterServer, told: string, start: Start): void {
    const what = `${server.name} has stayed up, and its client gets ${told}`;
    const reason = this.#reasonOf(server, told, start);
    this.reasons.push(reason);
    if (!this.#isStrict) return;
    if (reason === "other") throw new Error(`an unknown outcome without a reason: ${what}`);
    const count = (this.#toldBy.get(server) ?? 0) + 1;
    this.#toldBy.set(server, count);
    if (server.unknownOutcomes < count)
      throw new Error(`an unknown outcome that no metric counts (${reason}): ${what}`);
  }

  #reasonOf(server: ClusterServer, told: string, { startMicros, setIds }: Start): DoubtReason {
    const before = this.#samples.findLast(({ micros }) => micros <= startMicros - FLOOR_AGE_MICROS);
    if (before?.hasReceipts !== true && this.#swarm.keepsFormat === true) return "no receipts";
    const waitedMs = (server.life.nowMicros() - startMicros) / 1000;
    if (told === PARTLY_LOST) return "other";
    // A writer needs no log but that of the epochs.
    if (told === OF_WRITER)
      return waitedMs >=
        TIME_SHARE_MIN * outcomeWaitMs(this.#swarm.quorumTimeoutMs ?? QUORUM_TIMEOUT_MS)
        ? "time limit"
        : "other";
    // The receipts of a drained set are deleted with it.
    if (!setIds.isSubsetOf(setIdsAt(server))) return "retired set";
    const lacksFloor = ({ setId, store }: ClusterServer) =>
      partsOf(store).log.firstIndex > (before?.commitIndexes.get(setId ?? "") ?? 0) + 1;
    if (this.#nodes.up.some((each) => each.termCount > 0 && lacksFloor(each))) return "deleted log";
    return waitedMs >= TIME_SHARE_MIN * this.#swarm.forwardMs ? "time limit" : "other";
  }

  #sample(micros: number): void {
    if (micros < (this.#samples.at(-1)?.micros ?? -SAMPLE_MICROS) + SAMPLE_MICROS) return;
    const commitIndexes = new Map<string, number>();
    let hasReceipts = true;
    for (const { setId, member, store } of this.#nodes.up) {
      if (setId === undefined || member === undefined) continue;
      commitIndexes.set(setId, Math.min(member.commitIndex, commitIndexes.get(setId) ?? Infinity));
      hasReceipts &&= store.log.format >= RECEIPT_FORMAT;
    }
    this.#samples.push({ micros, commitIndexes, hasReceipts });
  }
}
