/**
 * The users of a cluster, at one node: its start, its changes and its end. user-lease.ts has the rule behind them.
 *
 *     start    fresh read ─┬─ a document ──► in effect
 *                          └─ none ──► made from the node's own users, if it has some
 *     change   conditional write ──► sent to all holders ──► each has confirmed it, or is fenced ──► OK
 *     stop     the node's entry is removed, so that no change waits for it
 *
 * A change dismisses the holders that are absent, and removes them once they are fenced. So only one change waits for a node that has failed.
 */
import { StartupError } from "../../base/errors.ts";
import { CommandError } from "../../base/reply-errors.ts";
import { areSameLines, type StoredLines } from "../../store/directory/users-file.ts";
import { DocumentError, type UserHolder } from "../coordination/documents.ts";
import { idsOf, NODES_PATH, USERS_PATH } from "../coordination/paths.ts";
import { HeldUsers, type HeldUsersOptions } from "./held-users.ts";
import { FENCE_MS, isOutvoted, LEASE_MS } from "./user-lease.ts";
import {
  damageOf,
  isPassing,
  readFresh,
  removeHolders,
  type UsersEdit,
  type WrittenUsers,
  writeUsers,
} from "./write-users.ts";

const RETRY_MS = 200;
const OFFER_MS = 400;
const LIST_MS = 500;
/** The longest wait for the removal of holders. */
const REMOVAL_MS_MAX = 1000;
const NAMED_NODES_MAX = 8;

export interface ClusterUsersOptions extends HeldUsersOptions {
  /** How long a change waits for nodes that cannot be fenced. */
  timeoutMs(): number;
}

export class ClusterUsers {
  readonly #options: ClusterUsersOptions;
  readonly held: HeldUsers;
  /** The last write of this node. Its writes wait for each other, since they would conflict. */
  #writing: Promise<unknown> = Promise.resolve();

  constructor(options: ClusterUsersOptions) {
    this.#options = options;
    this.held = new HeldUsers(options);
  }

  /**
   * Puts the cluster's users into effect. If it has none, `own` returns those that this node brings. Waits for the coordinator.
   * Throws StartupError.
   */
  async start(own: () => StoredLines | undefined): Promise<void> {
    const { clock, isGateway } = this.#options;
    while (!(isGateway || (await this.#load(own)))) {
      await new Promise<void>((done) => clock.after(RETRY_MS, done));
      if (this.held.isStopped) return;
    }
    this.held.start();
    const endMs = clock.monotonicMs() + LEASE_MS;
    while (!this.held.isCurrent && clock.monotonicMs() < endMs) await this.held.changed();
  }

  /** Resolves when no node admits a client by the former users. Rejects with a CommandError. */
  async change(edit: (lines: StoredLines) => StoredLines): Promise<void> {
    const writing = this.#writing.then(() => this.#write((lines) => edit(lines ?? new Map())));
    this.#writing = writing.catch(() => undefined);
    const written = await writing;
    if (written !== undefined) await this.#spread(written);
  }

  /**
   * Stores an edit of the configuration, and returns false if it changes nothing. The other nodes follow by their watches. It waits
   * for none and dismisses none, since they may all be starting. Rejects with a CommandError.
   */
  async store(edit: (lines: StoredLines) => StoredLines): Promise<boolean> {
    await this.#options.admitted;
    const changed = (lines: StoredLines = new Map()) => {
      const edited = edit(lines);
      return areSameLines(edited, lines) ? undefined : edited;
    };
    return (await this.#write(changed, false)) !== undefined;
  }

  /** REQUIRES: the node admits no more clients. */
  async stop(): Promise<void> {
    this.held.stop();
    if (this.held.hasDocument && !this.#options.isGateway)
      await this.#remove(({ nodeId }) => nodeId === this.#options.nodeId);
  }

  /** Returns false if it has to be tried again. */
  async #load(own: () => StoredLines | undefined): Promise<boolean> {
    const { coordinator, admitted } = this.#options;
    try {
      let stored = await readFresh(coordinator, USERS_PATH);
      if (stored === undefined) {
        const brought = own();
        // Until then this node's own document may name the version that it had before an upgrade.
        if (brought !== undefined) await admitted;
        await this.#write((lines) => (lines === undefined ? brought : undefined));
        stored = await readFresh(coordinator, USERS_PATH);
      }
      if (stored !== undefined) this.held.take(stored.data);
      return true;
    } catch (error) {
      if (isPassing(error)) return false;
      if (!(error instanceof CommandError || error instanceof DocumentError)) throw error;
      const problem = error instanceof DocumentError ? damageOf(error) : error.reply;
      throw new StartupError(`cannot start with the users: ${problem.replace(/^ERR /, "")}`, {
        cause: error,
      });
    }
  }

  async #write(edit: UsersEdit["edit"], dismisses = true): Promise<WrittenUsers | undefined> {
    const { coordinator, clock, topology, port, nodeId } = this.#options;
    const isAbsent = (id: string) =>
      dismisses &&
      id !== nodeId &&
      !port.isLinked(id) &&
      !topology.value.othersThan(nodeId).some((node) => node.id === id);
    const written = await writeUsers(coordinator, { edit, isAbsent, wallMs: clock.wallMs() }).catch(
      (error) => {
        throw error instanceof DocumentError ? new CommandError(`ERR ${error.message}`) : error;
      },
    );
    if (written !== undefined) this.held.take(written.data);
    return written;
  }

  /** Resolves when the change is complete. */
  async #spread({ document, isFirst }: WrittenUsers): Promise<void> {
    const { clock, timeoutMs } = this.#options;
    const endMs = clock.monotonicMs() + timeoutMs();
    let nodeIds = await this.#listNodes();
    const isForgotten = (nodeId: string) => nodeIds?.includes(nodeId) === false;
    const lacks = (nodeId: string) =>
      this.held.versionAt(nodeId) < document.version && !isForgotten(nodeId);
    // A node that has come since the first write was prepared has no lease yet.
    const unleased = isFirst ? (nodeIds ?? []) : [];
    const holders: UserHolder[] = [
      ...document.holders.filter(({ nodeId }) => !unleased.includes(nodeId)),
      ...unleased.map((nodeId) => ({ nodeId, witnesses: [] })),
    ];
    // A node may be forgotten meanwhile: after CLUSTER LEAVE its successor does that within seconds.
    const listAgain = async () => {
      nodeIds = (await this.#listNodes()) ?? nodeIds;
    };
    const ticker = clock.every(LIST_MS, () => void listAgain());
    const fenced = await this.#untilFenced(holders, lacks, endMs).finally(() => ticker.cancel());
    const ended = [
      ...fenced.filter(({ dismissedAt }) => dismissedAt !== undefined),
      ...holders.filter(({ nodeId }) => isForgotten(nodeId)),
    ].map((holder) => JSON.stringify(holder));
    if (ended.length > 0) await this.#remove((holder) => ended.includes(JSON.stringify(holder)));
  }

  /** Returns the registered nodes; undefined if the coordinator cannot be asked. */
  async #listNodes(): Promise<string[] | undefined> {
    const listed = await this.#options.coordinator.list(NODES_PATH);
    return listed.kind === "ok" ? idsOf(listed.names) : undefined;
  }

  /** Waits until all holders that lack the change are fenced, and returns them. */
  async #untilFenced(
    holders: readonly UserHolder[],
    lacks: (nodeId: string) => boolean,
    endMs: number,
  ): Promise<UserHolder[]> {
    const { clock } = this.#options;
    const nodeIds = new Set(holders.flatMap(({ nodeId, witnesses }) => [nodeId, ...witnesses]));
    const fenceMs = new Map<UserHolder, number>();
    let offerMs = Number.NEGATIVE_INFINITY;
    for (;;) {
      const nowMs = clock.monotonicMs();
      const lacking = holders.filter(({ nodeId }) => lacks(nodeId));
      for (const holder of lacking)
        if (!fenceMs.has(holder) && isOutvoted(holder, lacks))
          fenceMs.set(holder, nowMs + FENCE_MS);
      const open = lacking.filter((holder) => !fenceMs.has(holder));
      if (open.length === 0 && lacking.every((holder) => fenceMs.get(holder)! <= nowMs))
        return lacking;
      if (this.held.isStopped) throw this.#unconfirmed(lacking);
      if (open.length > 0 && nowMs >= endMs) throw this.#unconfirmed(open);
      if (nowMs >= offerMs) {
        offerMs = nowMs + OFFER_MS;
        this.held.offer([...nodeIds].filter(lacks));
      }
      await this.held.changed();
    }
  }

  #unconfirmed(holders: readonly UserHolder[]): CommandError {
    const { nodes, spares } = this.#options.topology.value;
    const names = holders.slice(0, NAMED_NODES_MAX).map(({ nodeId }) => {
      const node = [...nodes, ...spares].find(({ id }) => id === nodeId);
      return node === undefined ? nodeId : `${nodeId} at ${node.host}:${node.port}`;
    });
    if (holders.length > names.length) names.push(`${holders.length - names.length} more`);
    return new CommandError(
      `UNKNOWN the change is stored, but these nodes have not confirmed it and may still admit the former users: ${names.join(", ")}. Start them, or CLUSTER FORGET those that are gone for good, and send the command again`,
    );
  }

  #remove(isRemoved: (holder: UserHolder) => boolean): Promise<void> {
    const { coordinator, clock } = this.#options;
    return new Promise((resolve, reject) => {
      const deadline = clock.after(REMOVAL_MS_MAX, resolve);
      removeHolders(coordinator, isRemoved)
        .then(resolve, reject)
        .finally(() => deadline.cancel());
    });
  }
}
