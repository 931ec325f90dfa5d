/**
 * The commands by which an operator changes a node's part in the cluster: CLUSTER FAILOVER, JOIN, LEAVE, FORGET and MODE.
 * Each returns undefined if it has succeeded, otherwise an error reply.
 */

import type { Logger } from "../../base/logger.ts";
import type { Coordinator } from "../coordination/coordinator.ts";
import type { ClusterMode, ReplicaSetDocument } from "../coordination/documents.ts";
import type { CurrentTopology } from "../current-topology.ts";
import { forgetNode } from "../formation/forget-node.ts";
import type { Formation } from "../formation/formation.ts";
import type { Candidacy } from "../leadership/candidacy.ts";
import type { SetMember } from "../member/set-member.ts";
import { leaveSet } from "./leave-set.ts";
import type { ModeChange } from "./mode-change.ts";
import { takeOver } from "./take-over.ts";

const NO_SET = "ERR this node has no part in a replica set, or has not found it yet";

/** The node's state at the time of a command. */
interface CommandedNode {
  readonly identity: { readonly nodeId: string };
  readonly topology: CurrentTopology;
  readonly candidacy: Pick<Candidacy, "request">;
  readonly member: SetMember | undefined;
  readonly document: ReplicaSetDocument | undefined;
  readonly formerSetId: string;
  readonly isRegistered: boolean;
}

export interface OperatorCommandsOptions {
  readonly coordinator: Coordinator;
  readonly logger: Logger;
  readonly node: CommandedNode;
  readonly modeChange: Pick<ModeChange, "change">;
  /** Returns the search for a set; undefined once the node has found one. */
  search(): Pick<Formation, "invite"> | undefined;
}

export class OperatorCommands {
  readonly #options: OperatorCommandsOptions;
  #isLeaving = false;

  constructor(options: OperatorCommandsOptions) {
    this.#options = options;
  }

  /** True if CLUSTER LEAVE is under way, or has succeeded. */
  get isLeaving(): boolean {
    return this.#isLeaving;
  }

  /** Asks the writer to hand over to this node. */
  requestHandover(): string | undefined {
    const { coordinator, node } = this.#options;
    if (coordinator.session.state !== "connected")
      return "CLUSTERDOWN the coordinator cannot be reached now";
    const { member, document, identity } = node;
    const isMember = document?.members.some(({ nodeId }) => nodeId === identity.nodeId) === true;
    if (member === undefined || !isMember)
      return "ERR this node is not a member of its replica set yet";
    const isLed = document?.phase === "ACTIVE" && document.writer !== null;
    if (!isLed) return "ERR Master is down or failed, please wait until it is replaced";
    const refusal = node.candidacy.request(document);
    if (refusal === undefined) member.requestHandover();
    return refusal;
  }

  /** Lets the set continue although acknowledged writes may be lost (take-over.ts). */
  takeOver(without: readonly string[]): Promise<string | undefined> {
    const { coordinator, logger, node } = this.#options;
    const { member, document, identity } = node;
    if (member === undefined || document === undefined) return Promise.resolve(NO_SET);
    return takeOver({
      coordinator,
      logger,
      without,
      setId: document.id,
      nodeId: identity.nodeId,
      heardEpoch: member.epoch,
      isOutdated: member.doubt.isOutdated,
      leads: () => member.role !== "replica",
    });
  }

  /** Begins to make this spare a learner of the set, unless `isDry`. */
  joinSet(setId: string, isDry: boolean): string | undefined {
    const { node } = this.#options;
    const search = this.#options.search();
    const { version, sets } = node.topology.value;
    if (node.formerSetId !== "" || search === undefined)
      return "ERR this node has data of a replica set: only a spare with an empty directory can join one";
    if (version === 0 || !node.isRegistered)
      return "TRYAGAIN this node has not reached the coordinator yet";
    if (!sets.some(({ id }) => id === setId)) return `ERR Unknown replica set ${setId}`;
    if (!isDry) search.invite(setId);
    return undefined;
  }

  /** Removes this learner from its set (leave-set.ts). After a success the node has to stop. */
  async leaveSet(): Promise<string | undefined> {
    const { coordinator, node } = this.#options;
    if (this.#isLeaving) return "TRYAGAIN this node is leaving its replica set";
    if (this.#options.search() !== undefined || node.member === undefined) return NO_SET;
    this.#isLeaving = true;
    const problem = await leaveSet(coordinator, {
      setId: node.formerSetId,
      nodeId: node.identity.nodeId,
      hearsQuorum: () => node.member?.hearsQuorum === true,
    });
    this.#isLeaving = problem === undefined;
    return problem;
  }

  forgetNode(nodeId: string): Promise<string | undefined> {
    return forgetNode(this.#options.coordinator, nodeId);
  }

  /** Changes the mode of the whole cluster. */
  changeMode(mode: ClusterMode): Promise<string | undefined> {
    return this.#options.modeChange.change(mode);
  }
}
