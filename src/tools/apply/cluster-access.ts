/** The running cluster, as a procedure sees it from the operator's machine: through its clients' port. */
import { sleep } from "../../base/clock.ts";
import { addressOf } from "../../base/text/typed-words.ts";
import { addressesOf, clientOptions } from "../client/connection-options.ts";
import { decodeReply } from "../client/reply-value.ts";
import { errorOf, type ServerAddress } from "../client/resp-client.ts";
import { judge } from "../cluster/check/verdict.ts";
import { writerOf } from "../cluster/cluster-names.ts";
import { askedNodes, type ClusterPicture, ClusterPoller } from "../cluster/cluster-poller.ts";
import { changeMode, requireShardable } from "../cluster/mode-command.ts";
import { failOver, forget } from "../cluster/operator-actions.ts";
import type { ToolEnvironment } from "../environment.ts";
import { ToolError } from "../tool-error.ts";
import type { ClusterFolder } from "./folder/cluster-folder.ts";
import { connectionOf } from "./folder/folder-connection.ts";

const ASK_MS = 30_000;
const HANDOVER_MS = 30_000;
/** A handover that spreads the primaries has ended after this long. */
const SPREADING_MS = 2000;

export interface SeenNode {
  readonly id: string;
  /** host:port, as MachineFolder.address. */
  readonly address: string;
  readonly isPrimary: boolean;
  /** It answers, and its set counts on it. */
  readonly isHealthy: boolean;
  /** Empty if it has not answered. */
  readonly info: ReadonlyMap<string, string>;
}

export interface ClusterState {
  /** All slots have a primary. */
  readonly isServing: boolean;
  /** Undefined if no node answers. */
  readonly mode: "plain" | "sharded" | undefined;
  readonly nodes: readonly SeenNode[];
  /** Why no node answers. */
  readonly problem?: string;
}

export interface CheckObstacle {
  /** The name of a finding. Undefined for any other reason. */
  readonly finding?: string;
  readonly text: string;
  readonly advice?: string;
}

export interface ClusterAccess {
  look(): Promise<ClusterState>;
  /** One round of `cluster check`, or of `--without` this host. Returns nothing if it passes. */
  check(without?: string): Promise<readonly CheckObstacle[]>;
  /** Makes a replica the primary, if the node at this address is one. Returns the successor's address. Throws ToolError. */
  handOver(address: string): Promise<string | undefined>;
  /** Throws ToolError if clients use commands that a sharded cluster refuses. */
  requireShardable(): Promise<void>;
  shard(): Promise<void>;
  /** Returns the text of one node's reply. Throws ToolError, also for an error reply. */
  ask(node: ServerAddress, words: readonly string[]): Promise<string>;
  /** Forgets a node that is gone. Returns the reason if the cluster refuses. */
  forget(id: string): Promise<string | undefined>;
  /** Has each primary that answers archive its writes. Returns the failures. */
  save(): Promise<string[]>;
  close(): void;
}

/** A gateway has a link to each node. */
export const linkedGatewayCount = ({ nodes }: ClusterState) =>
  Math.max(0, ...nodes.map(({ info }) => Number(info.get("cluster_gateways") ?? 0)));

function stateOf(picture: ClusterPicture): ClusterState {
  const primaries = picture.sets.map((set) => writerOf(set)?.id);
  const nodes = askedNodes(picture).map((node) => ({
    id: node.id,
    address: addressOf(node),
    isPrimary: primaries.includes(node.id),
    isHealthy: node.health === "online" && node.info.size > 0,
    info: node.info,
  }));
  return { isServing: picture.isOk, mode: picture.mode, nodes };
}

async function problemOf(work: Promise<unknown>): Promise<string | undefined> {
  try {
    await work;
    return undefined;
  } catch (error) {
    if (!(error instanceof ToolError)) throw error;
    return error.message;
  }
}

export class RunningCluster implements ClusterAccess {
  readonly #folder: ClusterFolder;
  readonly #environment: ToolEnvironment;
  #opened: ClusterPoller | undefined;

  constructor(folder: ClusterFolder, environment: ToolEnvironment) {
    this.#folder = folder;
    this.#environment = environment;
  }

  get #poller(): ClusterPoller {
    if (this.#opened !== undefined) return this.#opened;
    const flags = connectionOf(this.#folder);
    this.#opened = new ClusterPoller(addressesOf(flags), clientOptions(flags, this.#environment));
    return this.#opened;
  }

  async look(): Promise<ClusterState> {
    const poller = this.#poller;
    try {
      return stateOf(await poller.take());
    } catch (error) {
      if (!(error instanceof ToolError)) throw error;
      return { isServing: false, mode: undefined, nodes: [], problem: error.message };
    }
  }

  async check(without?: string): Promise<CheckObstacle[]> {
    try {
      const { findings, objections } = await judge(this.#poller, without, this.#environment.clock);
      const failing = findings.filter(({ failsCheck }) => failsCheck);
      return [
        ...failing.map(({ name, title, advice }) => ({ finding: name, text: title, advice })),
        ...objections.map((text) => ({ text })),
      ];
    } catch (error) {
      if (!(error instanceof ToolError)) throw error;
      return [{ text: error.message }];
    }
  }

  async handOver(address: string): Promise<string | undefined> {
    const { sets } = await this.#poller.take();
    const set = sets.find((each) => {
      const writer = writerOf(each);
      return writer !== undefined && addressOf(writer) === address;
    });
    // A priority of 0 means last.
    const rank = (info: ReadonlyMap<string, string>) =>
      Number(info.get("slave_priority")) || 2 ** 31;
    const [successor] = (set?.nodes ?? [])
      .filter(
        ({ role, kind, isReachable }) => role === "replica" && kind === "member" && isReachable,
      )
      .sort((a, b) => rank(a.info) - rank(b.info) || (a.lagFrames ?? 0) - (b.lagFrames ?? 0));
    if (successor === undefined) return undefined;
    const options = { environment: this.#environment, timeoutMs: HANDOVER_MS };
    try {
      await failOver(this.#poller, successor.id, options);
      return addressOf(successor);
    } catch (error) {
      if (!(error instanceof ToolError)) throw error;
      // The primary may have handed over by itself at the same moment.
      await sleep(this.#environment.clock, SPREADING_MS);
      const later = (await this.#poller.take()).sets.find(({ id }) => id === set!.id);
      const writer = later && writerOf(later);
      if (writer === undefined || addressOf(writer) === address) throw error;
      return addressOf(writer);
    }
  }

  async requireShardable(): Promise<void> {
    await requireShardable(this.#poller, await this.#poller.take(), {}, this.#environment);
  }

  async shard(): Promise<void> {
    const picture = await this.#poller.take();
    if (picture.mode !== "sharded") await changeMode(this.#poller, picture, "sharded");
  }

  async ask(node: ServerAddress, words: readonly string[]): Promise<string> {
    const reply = await (await this.#poller.clientOf(node)).request(words, ASK_MS);
    const error = errorOf(reply);
    if (error !== undefined) throw new ToolError(`${addressOf(node)} answers: ${error}`);
    return `${decodeReply(reply)}`;
  }

  forget(id: string): Promise<string | undefined> {
    return problemOf(forget(this.#poller, id));
  }

  async save(): Promise<string[]> {
    const picture = this.#poller.take();
    if ((await problemOf(picture)) !== undefined) return [];
    const primaries = (await picture).sets.flatMap((set) => writerOf(set) ?? []);
    const problems = await Promise.all(primaries.map((it) => problemOf(this.ask(it, ["SAVE"]))));
    return problems.filter((each) => each !== undefined);
  }

  close(): void {
    this.#opened?.close();
  }
}
