/** The parts that watch a node's disk and links, the other replica sets and ZooKeeper. INFO, TRIAL and the log show their findings. */
import type { Timer } from "../../base/clock.ts";
import type { Logger } from "../../base/logger.ts";
import { hostNames } from "../../base/net/host-names.ts";
import { EnsembleWatch, type WatchedEnsemble } from "../../cluster/coordination/ensemble-watch.ts";
import { FullDiskWatch } from "../../cluster/leadership/full-disk.ts";
import { SickDiskWatch } from "../../cluster/leadership/sick-disk.ts";
import { StepDownPolicy } from "../../cluster/leadership/step-down-policy.ts";
import { CommitTrial } from "../../cluster/links/commit-trial.ts";
import type { TrialPort } from "../../cluster/links/trial-port.ts";
import type { ClusterNode } from "../../cluster/node/cluster-node.ts";
import { logOutages, outageCauses } from "../../cluster/node/outage.ts";
import { CHANGE_LOOK_MS, PrimaryChanges } from "../../cluster/node/primary-changes.ts";
import { ReplicationView } from "../../cluster/node/replication-view.ts";
import type { TopologySet } from "../../cluster/topology.ts";
import { nodesOf } from "../../cluster/topology.ts";
import type { SocketTransport } from "../../cluster/transport/socket-transport.ts";
import type { WatchedTransport } from "../../cluster/transport/watched-transport.ts";
import type { Trials } from "../../execution/trials.ts";
import type { Forwarder } from "../../routing/forward-unit.ts";
import { ServedSets } from "../../routing/served-sets.ts";
import type { NodeSettings } from "../node/cluster-settings.ts";
import type { NodeParts } from "../node/node-parts.ts";

interface WatchersOptions {
  readonly parts: Pick<NodeParts, "clock" | "config" | "host" | "random">;
  readonly settings: NodeSettings;
  /** Undefined if the metadata is not in ZooKeeper. */
  readonly ensemble: WatchedEnsemble | undefined;
  readonly node: ClusterNode;
  readonly logger: Logger;
  readonly transport: WatchedTransport;
  readonly trialPort: TrialPort;
  readonly forwarder: Forwarder;
  linkProblem: SocketTransport["problemWith"];
  /** Returns a random number from 0 to below 1. */
  fraction(): number;
}

export class ClusterWatchers {
  readonly servedSets: ServedSets;
  readonly #options: WatchersOptions;
  readonly #policy: StepDownPolicy;
  readonly #disk: readonly [FullDiskWatch, SickDiskWatch];
  readonly #commitTrial: CommitTrial;
  readonly #changes: PrimaryChanges;
  readonly #ensemble: EnsembleWatch | undefined;
  readonly #timers: readonly Timer[];

  constructor(options: WatchersOptions) {
    const { node, logger, settings, transport, trialPort, forwarder, ensemble } = options;
    const { clock, random } = options.parts;
    const { lossMs } = settings.replication;
    const shared = { node, clock, random, logger };
    this.#options = options;
    const policy = new StepDownPolicy({ ...shared, port: trialPort, lossMs });
    const { links } = policy;
    this.#policy = policy;
    this.#disk = [new FullDiskWatch({ ...shared, policy }), new SickDiskWatch(shared)];
    this.#commitTrial = new CommitTrial({ ...shared, links });
    // A lost packet silences its connection, such as one with a forwarded write.
    transport.onSilent = (nodeId) => {
      if (links.resultOf(nodeId)?.outcome === "passed") links.suspect();
    };
    this.servedSets = new ServedSets({
      nodeId: node.identity.nodeId,
      topology: node.topology,
      forwarder,
      clock,
      linkTo: (nodeId) => transport.link(nodeId, "forward"),
    });
    this.#changes = new PrimaryChanges({
      clock,
      sets: () => node.topology.value.sets,
      memberOf: ({ id }) => (id === node.formerSetId ? node.member : undefined),
      isServed: (set) => this.#isServed(set),
    });
    this.#timers = [
      clock.every(CHANGE_LOOK_MS, () => void this.#changes.look()),
      logOutages(() => this.#outageCauses(), clock, logger),
    ];
    this.#ensemble = ensemble && this.#watchEnsemble(ensemble);
  }

  stop(): void {
    for (const timer of this.#timers) timer.cancel();
    for (const each of [this.servedSets, ...this.#disk, this.#policy, this.#commitTrial])
      each.stop();
    this.#ensemble?.stop();
  }

  addTrials(trials: Pick<Trials, "add">): void {
    trials.add("links", () => this.#policy.links.tryAll());
    trials.add("commit", () => this.#commitTrial.run());
    const ensemble = this.#ensemble;
    if (ensemble !== undefined)
      trials.add("zookeeper", async () => {
        await Promise.all([ensemble.tryNames(), ensemble.lookNow("all")]);
      });
  }

  newView(): ReplicationView {
    const { node, parts, settings } = this.#options;
    return new ReplicationView({
      coordinator: node.orphan.coordinator,
      replication: settings.replication,
      nodeId: node.identity.nodeId,
      clock: parts.clock,
      topology: node.topology,
      member: () => node.member,
      document: () => node.document,
      checkpoints: () => node.checkpoints,
      isSpare: () => node.isSpare,
      links: () => this.#policy.status,
      commitTrial: () => this.#commitTrial.status,
      findings: () => node.findings,
      changingSets: () => this.#changes.look(),
      ensemble: this.#ensemble,
      outage: () => ({
        causes: this.#outageCauses(),
        clusterId: node.identity.clusterId,
        zookeeper: parts.config.get("zookeeper"),
      }),
    });
  }

  #watchEnsemble(ensemble: WatchedEnsemble): EnsembleWatch {
    const { node, parts, settings, fraction } = this.#options;
    return new EnsembleWatch({
      ensemble,
      names: hostNames(),
      clock: parts.clock,
      random: fraction,
      nodeCount: () => node.topology.value.layout.nodes.size,
      peerHosts: () => {
        const { nodeId } = node.identity;
        const set = node.topology.value.setOf(nodeId);
        const others = set === undefined ? [] : nodesOf(set).filter(({ id }) => id !== nodeId);
        return others.map(({ host }) => host);
      },
      ownHosts: () => [settings.announced.host, ...parts.host.addresses],
    });
  }

  #isServed(set: TopologySet): boolean {
    const { member, formerSetId } = this.#options.node;
    const lacksQuorum = member?.isServing === true && member.admission === "no-replicas";
    return this.servedSets.isServed(set) && !(lacksQuorum && set.id === formerSetId);
  }

  #outageCauses(): string[] {
    const { node, settings, linkProblem } = this.#options;
    return outageCauses({
      topology: node.topology,
      shape: settings.shape,
      hasSession: () => node.orphan.coordinator.session.state === "connected",
      isServed: (set) => this.#isServed(set),
      linkProblem,
    });
  }
}
