/** A plain cluster whose log has receipts, and whose links break under a message with writes. */

import type { MemoryAccount } from "../../../src/base/memory/memory-account.ts";
import type { Forwarder } from "../../../src/routing/forward-unit.ts";
import type { Server } from "../../../src/server/server.ts";
import { SocketLinks } from "../../support/socket-links.ts";
import { type ClusterMember, StaticCluster } from "../../support/static-cluster.ts";
import { partsOf } from "../../support/store-parts.ts";

/** What the link loses. After "link" the writer does not notice the loss, and its parked commands stay. "silence" loses the request, but the link lasts. */
export type Loss = "request" | "reply" | "link" | "silence";

export class BrokenLinks extends SocketLinks {
  /** One for each of the next messages with numbered units. */
  readonly losses: Loss[] = [];
  /** Called after the writer has got such a message. */
  onLoss: (() => void) | undefined = undefined;
  questionCount = 0;

  override forwarderOf(from: string, account?: MemoryAccount): Forwarder {
    return { ...super.forwarderOf(from, account), carriesReceipts: true };
  }

  override add(id: string, server: Server): void {
    const open = server.peerLink.bind(server);
    server.peerLink = () => {
      const link = open();
      const execute = link.execute.bind(link);
      link.execute = (units, isCrowded) => {
        this.questionCount += units.filter(({ kind }) => kind === "outcomes").length;
        const loss = units.some(({ number }) => number) ? this.losses.shift() : undefined;
        if (loss !== undefined && loss !== "silence") this.breakLinks(id);
        if (loss === "link") link.close = () => undefined;
        if (loss !== "request" && loss !== "silence") execute(units, isCrowded);
        if (loss !== undefined) this.onLoss?.();
      };
      return link;
    };
    super.add(id, server);
  }
}

/** Puts the start of the epoch that the topology shows into the writer's log. */
export function startEpoch({ store, topology }: ClusterMember): void {
  const { log } = partsOf(store);
  const effects = { nextArena: () => undefined, onSegment() {}, onFrame() {} };
  store.pipeline.endTurn();
  log.appendEpochStart(topology.value.sets[0]!.epoch, log.clockMs, effects);
  store.pipeline.endTurn();
}

export async function startWithReceipts(links: BrokenLinks): Promise<StaticCluster> {
  const cluster = await StaticCluster.start({ sets: [2], links, mode: "plain" });
  const { log } = partsOf(cluster.writer(0).store);
  log.retain({ from: 0, bytesMax: Number.POSITIVE_INFINITY });
  startEpoch(cluster.writer(0));
  return cluster;
}
