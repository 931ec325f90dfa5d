/**
 * Decides what becomes of a log with committed frames that the set's writer lacks (replication/log-state.ts).
 *
 *     an operator has given them up (take-over.ts)   the node drops its data, and catches up like a new one
 *     otherwise                                      it keeps the data, takes no part, and says so
 *
 * The node stays up, so that `dkv cluster status` can show its finding. A restart finds the same fork again.
 */
import { type Clock, sleep } from "../../base/clock.ts";
import type { FileSystem } from "../../base/disk/file-system.ts";
import type { Logger } from "../../base/logger.ts";
import { dropData } from "../../store/directory/checkpoint-staging.ts";
import type { Coordinator } from "../coordination/coordinator.ts";
import { readGivenUpEpoch } from "../coordination/given-up.ts";
import type { SetMember } from "../member/set-member.ts";

const RETRY_MS = 500;
const DROPPED = "dropped its data, which had writes that a TAKEOVER or a recovery has given up";

export interface ForkedLogOptions {
  readonly coordinator: Coordinator;
  readonly fileSystem: FileSystem;
  readonly directory: string;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly setId: string;
  member(): Pick<SetMember, "fork" | "commitIndex" | "lastPosition" | "install">;
  isStopped(): boolean;
}

export class ForkedLog {
  readonly #options: ForkedLogOptions;
  #isGivenUp = false;
  #logged: string | undefined = undefined;

  constructor(options: ForkedLogOptions) {
    this.#options = options;
  }

  /** The words for the operator; undefined without a fork. */
  get finding(): string | undefined {
    const { directory, member, setId } = this.#options;
    const { fork, commitIndex } = member();
    if (fork === undefined || this.#isGivenUp) return undefined;
    const found = `the replica set lacks acknowledged writes that this node has (frames ${fork.first} to ${commitIndex}): other members run on older copies of their directories, such as snapshots. This node keeps its data, and takes no part`;
    if (!fork.isFinal)
      return `${found} until an election has chosen its log. If none does, start the set's other nodes`;
    return `${found}. To save the writes, stop it, run \`dkv export ${directory} saved.rdb --set ${setId.slice(0, 8)}\`, and load that file with \`dkv import\`. Empty its directory only after that`;
  }

  /** Called when the member's fork is new, or has become final. */
  async onFork(): Promise<void> {
    const { coordinator, clock, setId, member, isStopped } = this.#options;
    const isDecided = member().fork?.isFinal === true;
    while (isDecided && !isStopped()) {
      const epoch = await readGivenUpEpoch(coordinator, setId);
      if (epoch !== undefined && member().lastPosition.epoch <= epoch) return await this.#drop();
      if (epoch !== undefined) break;
      this.#log();
      await sleep(clock, RETRY_MS);
    }
    this.#log();
  }

  #log(): void {
    const { finding } = this;
    if (finding !== undefined && finding !== this.#logged)
      this.#options.logger.error({ set: this.#options.setId }, finding);
    this.#logged = finding;
  }

  async #drop(): Promise<void> {
    const { fileSystem, directory, clock, logger, setId, member, isStopped } = this.#options;
    const nothing = { install: () => dropData(fileSystem, directory) };
    const onDone = (): void => {
      this.#isGivenUp = false;
      logger.warn({ set: setId }, DROPPED);
    };
    this.#isGivenUp = true;
    while (!(isStopped() || member().install(nothing, onDone))) await sleep(clock, RETRY_MS);
  }
}
