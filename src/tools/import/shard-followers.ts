/** One follower for each shard of the source. Runs them side by side, shows their progress, and brings them to an end. */
import { join } from "node:path";
import { bytesText, countText } from "../../base/text/figures.ts";
import { Follower, type FollowStatus } from "../../migration/psync/follower.ts";
import { SourceRefusal } from "../../migration/psync/link.ts";
import { Wakeup } from "../../migration/psync/wakeup.ts";
import { formatAddress } from "../client/resp-client.ts";
import { ProgressLine } from "../terminal/progress-line.ts";
import { EXIT_FAILED, ToolError } from "../tool-error.ts";
import type { ImportRequest } from "./import-request.ts";
import { ShardImport } from "./shard-import.ts";
import type { SourceShards } from "./source-shards.ts";
import type { ImportTarget } from "./target.ts";
import type { TargetFacts } from "./target-facts.ts";

export interface FollowersParts {
  readonly request: ImportRequest;
  readonly facts: TargetFacts;
  readonly source: SourceShards;
  /** One for each shard; none in a dry run. */
  readonly targets: readonly ImportTarget[];
  readonly spoolDirectory: string;
  /** The same in each run of this import, and made of letters and digits. */
  readonly spoolName: string;
}

const TICK_MS = 100;
const POLL_MS = 1000;
const FREE_BYTES_MIN = 64 * 1024 * 1024;
/** How long a master may be away before there has been a link to it. A failover takes about 20 s. */
const FIRST_LINK_MS = 30_000;
const COPY_ATTEMPTS_MAX = 3;
/** A source that takes no writes adds only a PING now and then. */
const IDLE_BYTES_MAX = 28;

const sum = (numbers: readonly number[]) => numbers.reduce((total, each) => total + each, 0);

function isAlive(pid: number): boolean {
  try {
    return pid !== process.pid && process.kill(pid, 0);
  } catch {
    return false;
  }
}

export class ShardFollowers {
  readonly #parts: FollowersParts;
  readonly #followers: readonly Follower[];
  readonly #isFollowing: boolean;
  readonly #startMs: number;
  readonly #ticks = new Wakeup();
  /** By shard: the master that its follower has last been given, and the offset that this one has last told. */
  readonly #located: string[] = [];
  readonly #sourceOffsets: number[] = [];
  readonly #lines: Record<"receiving" | "following", ProgressLine>;
  #loads: Promise<unknown> = Promise.resolve();
  #isLoading = false;
  #hasCaughtUp = false;
  #hasEnded = false;
  #failure: unknown = undefined;

  constructor(parts: FollowersParts) {
    const { environment, isFollowing, isDryRun } = parts.request;
    this.#parts = parts;
    this.#isFollowing = isFollowing && !isDryRun;
    this.#startMs = environment.clock.monotonicMs();
    this.#lines = {
      receiving: new ProgressLine(environment, "receiving"),
      following: new ProgressLine(environment, "following"),
    };
    this.#followers = parts.source.map.shards.map((_, shard) => this.#followerOf(shard));
  }

  /** Whether every shard's copy is loaded. */
  get isCopied(): boolean {
    return this.#statuses.every(({ id, state }) => id !== "" && /following|connecting/.test(state));
  }

  /** Resolves after the copies if nothing is followed, otherwise after catchUp() or stop(). Throws the first failure. */
  async run(): Promise<void> {
    this.#removeOldSpools();
    const ticking = this.#parts.request.environment.clock.every(TICK_MS, () => this.#tick());
    void this.#poll().catch((error) => this.stop(error));
    const runs = this.#followers.map((follower, shard) =>
      follower.run().catch((error) => this.stop(this.#explain(error, shard))),
    );
    await Promise.all(runs);
    this.#hasEnded = true;
    ticking.cancel();
    this.#ticks.wake();
    this.#clearLines();
    if (this.#failure !== undefined) throw this.#failure;
    await this.#parts.source.refuseMoves();
  }

  /** run() throws `error`, unless it has another to throw. */
  stop(error: unknown): void {
    this.#failure ??= error;
    for (const follower of this.#followers) follower.stop();
    // A copy may wait for a target that is away.
    if (this.#isLoading) for (const target of this.#parts.targets) target.close();
  }

  /** Applies all that the source has now, and then ends. Rejects if the source may have more. */
  async catchUp(): Promise<void> {
    await Promise.all(this.#followers.map((follower, shard) => this.#catchUp(follower, shard)));
  }

  say(text: string): void {
    this.#clearLines();
    this.#parts.request.environment.stderr.write(`dkv: ${text}\n`);
  }

  get #statuses(): FollowStatus[] {
    return this.#followers.map(({ status }) => status);
  }

  #nameOf(shard: number): string {
    return formatAddress(this.#parts.source.masterOf(shard));
  }

  #followerOf(shard: number): Follower {
    const { request, facts, source, targets, spoolDirectory, spoolName } = this.#parts;
    const { clock, fileSystem, random } = request.environment;
    const say = (text: string) => this.say(`${this.#nameOf(shard)}: ${text}`);
    const inTurn = (load: () => Promise<void>) => this.#inTurn(load);
    const isOfCluster = source.map.isCluster;
    const secret = Math.floor(random() * 2 ** 48).toString(36);
    return new Follower({
      locate: async () => {
        if (this.#located[shard] !== undefined) await source.map.refresh();
        this.#located[shard] = this.#nameOf(shard);
        return source.masterOf(shard);
      },
      givesUp: (error) => this.#givesUp(error, this.#followers[shard]!.status),
      listeningPort: 0,
      isCopyOnly: !this.#isFollowing,
      target: new ShardImport({ request, facts, target: targets[shard], isOfCluster, inTurn }),
      directory: spoolDirectory,
      filePrefix: `dkv-import-${spoolName}-${process.pid}-${secret}-`,
      files: fileSystem,
      freeBytesMin: () => FREE_BYTES_MIN,
      clock,
      log: { info: this.#isFollowing ? say : () => undefined, warn: say },
    });
  }

  /** Removes the files that a killed run of this import has left. */
  #removeOldSpools(): void {
    const { request, spoolDirectory, spoolName } = this.#parts;
    const { fileSystem } = request.environment;
    if (!fileSystem.exists(spoolDirectory)) return;
    for (const name of fileSystem.list(spoolDirectory)) {
      const [, owner, pid] = /^dkv-import-(\w+)-(\d+)-/.exec(name) ?? [];
      if (owner !== spoolName || isAlive(Number(pid))) continue;
      try {
        fileSystem.remove(join(spoolDirectory, name));
      } catch (error) {
        this.say((error as Error).message);
      }
    }
  }

  #inTurn(load: () => Promise<void>): Promise<void> {
    const loaded = this.#loads.then(async () => {
      this.#clearLines();
      this.#isLoading = true;
      await load().finally(() => {
        this.#isLoading = false;
      });
    });
    this.#loads = loaded.catch(() => undefined);
    return loaded;
  }

  #givesUp(error: Error, { copyCount, linkDownMs }: FollowStatus): boolean {
    if (linkDownMs >= 0) return false;
    if (copyCount > 0) return copyCount >= COPY_ATTEMPTS_MAX;
    if (error instanceof SourceRefusal && !/^(LOADING|NOMASTERLINK|BUSY)/.test(error.reply))
      return true;
    return this.#parts.request.environment.clock.monotonicMs() - this.#startMs > FIRST_LINK_MS;
  }

  #explain(error: Error, shard: number): Error {
    if (/^(ToolError|ObstacleError|AssertionError|TypeError)$/.test(error.name)) return error;
    const problem = `${this.#nameOf(shard)}: ${error.message}`;
    if (error instanceof SourceRefusal && error.command === "PSYNC") {
      const hint = "Allow PSYNC and REPLCONF to its user, or read it with --scan.";
      return new ToolError(problem, { hint, cause: error });
    }
    const hint = error.name.startsWith("Disk") ? "Choose another directory with --spool-dir." : "";
    return new ToolError(problem, { hint, exitCode: EXIT_FAILED, cause: error });
  }

  /** Notices moving slots and new masters, and asks how far the source is. */
  async #poll(): Promise<void> {
    const { source, request } = this.#parts;
    while (!this.#hasEnded) {
      const asked = this.#followers.map(async (follower, shard) => {
        const located = this.#located[shard];
        if (located !== undefined && located !== this.#nameOf(shard) && follower.status.isLinkUp)
          follower.reconnect();
        this.#sourceOffsets[shard] = (await source.offsetOf(shard)) ?? 0;
      });
      await Promise.all([source.refuseMoves(), ...asked]);
      const nextMs = request.environment.clock.monotonicMs() + POLL_MS;
      while (!this.#hasEnded && request.environment.clock.monotonicMs() < nextMs)
        await this.#ticks.wait();
    }
  }

  async #catchUp(follower: Follower, shard: number): Promise<void> {
    const { source } = this.#parts;
    let goal = await source.offsetOf(shard);
    while (goal !== undefined && !this.#hasEnded) {
      const { state, appliedOffset } = follower.status;
      if (state === "following" && appliedOffset >= goal) break;
      await this.#ticks.wait();
      if (state !== "following") goal = await source.offsetOf(shard);
    }
    const name = this.#nameOf(shard);
    const refusal = (problem: string, hint: string) =>
      new ToolError(`${name} ${problem}`, { hint, exitCode: EXIT_FAILED });
    if (goal === undefined)
      throw refusal(
        "does not answer, so its last writes may be missing",
        "If it is gone for good, --end keeps what has arrived.",
      );
    if (((await source.offsetOf(shard)) ?? goal) - goal > IDLE_BYTES_MAX)
      throw refusal(
        "still takes writes",
        "Stop them; CLIENT PAUSE with WRITE also stops its expiries.",
      );
    follower.finish();
  }

  #clearLines(): void {
    for (const line of Object.values(this.#lines)) line.clear();
  }

  #tick(): void {
    this.#ticks.wake();
    if (this.#isLoading) return;
    const statuses = this.#statuses;
    const copying = statuses.filter(({ state }) => state === "waiting" || state === "receiving");
    if (copying.length > 0) {
      const bytes = sum(copying.map(({ copyBytes }) => copyBytes));
      const totals = copying.map(({ copyBytesTotal }) => copyBytesTotal);
      const detail = () => (bytes === 0 ? "the source prepares its copy" : bytesText(bytes));
      this.#lines.receiving.show(bytes, totals.includes(-1) ? 0 : sum(totals), detail);
    } else if (this.#isFollowing && this.isCopied) {
      this.#showLag(statuses);
    }
  }

  #showLag(statuses: readonly FollowStatus[]): void {
    const told = statuses.map((_, shard) => this.#sourceOffsets[shard] ?? Infinity);
    const behind = statuses.map(({ receivedOffset, appliedOffset }, shard) =>
      Math.max(0, Math.max(receivedOffset, this.#sourceOffsets[shard] ?? 0) - appliedOffset),
    );
    const isLevel = statuses.every(
      ({ isLinkUp, appliedOffset }, shard) => isLinkUp && appliedOffset >= told[shard]!,
    );
    if (isLevel && !this.#hasCaughtUp) {
      this.#hasCaughtUp = true;
      this.say("the target has caught up. To cut over, stop the source's writes and press Ctrl-C");
    }
    this.#lines.following.show(0, 0, () => {
      const commands = countText(sum(this.#parts.targets.map((target) => target.commandCount)));
      const error = statuses.find((status) => status.error !== "")?.error;
      const lag = `${commands} commands, ${bytesText(sum(behind))} behind`;
      return error === undefined ? lag : `${lag}; ${error}`;
    });
  }
}
