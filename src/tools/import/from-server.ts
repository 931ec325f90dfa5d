/**
 * `import` of a running server or Redis Cluster, as its replica: one copy, or with --follow the copy and all writes after it.
 *
 * The tool keeps no state. Each shard is a source that the target records under a name made of the options (source-records.ts),
 * so the same command finds the marks again.
 */
import { parseMark } from "../../migration/psync/mark.ts";
import { formatAddress } from "../client/resp-client.ts";
import type { SourceServer } from "../client/source-options.ts";
import { EXIT_FAILED, ToolError } from "../tool-error.ts";
import type { ImportRequest } from "./import-request.ts";
import { recordedFeeds } from "./recorded-feeds.ts";
import { ShardFollowers } from "./shard-followers.ts";
import {
  checkSources,
  checkTarget,
  digestOf,
  leaveTargets,
  namePrefix,
  originOf,
} from "./source-records.ts";
import { SourceShards } from "./source-shards.ts";
import { ImportTarget } from "./target.ts";
import { askTarget, checkCommandStats, type TargetFacts } from "./target-facts.ts";
import { TargetSets } from "./target-sets.ts";

export interface ServerImportFlags {
  /** The text of the pattern. */
  readonly match: string;
  readonly spoolDirectory: string;
}

const OPEN_PATIENCE_MS = 120_000;

/** Returns the name of each shard, without its origin. */
function shardNames(source: SourceShards, match: string, request: ImportRequest): string[] {
  const pattern = request.match === undefined ? "" : `:match-${digestOf(match)}`;
  return source.map.shards.map(({ name }) => {
    const slots = name.includes(",") ? `${name.split(",")[0]},${digestOf(name)}` : name;
    return `${namePrefix(request)}${pattern}${slots === "" ? "" : `:${slots}`}`;
  });
}

/** Returns the origin of a recorded import whose history the source has, as a new master does. */
async function recordedOrigin(source: SourceShards, sets: TargetSets): Promise<string | undefined> {
  const ids = await source.replicationIds();
  for (const [name, marks] of await recordedFeeds(sets))
    if (name.includes("@") && marks.some((mark) => ids.includes(parseMark(mark)?.id ?? "")))
      return name.slice(name.indexOf("@"));
  return undefined;
}

class ServerImport {
  readonly #request: ImportRequest;
  readonly #source: SourceShards;
  readonly #names: readonly string[];
  readonly #targets: ImportTarget[] = [];
  #followers: ShardFollowers | undefined = undefined;

  constructor(request: ImportRequest, source: SourceShards, names: readonly string[]) {
    this.#request = request;
    this.#source = source;
    this.#names = names;
  }

  async run(sets: TargetSets, spoolDirectory: string): Promise<void> {
    const request = this.#request;
    const source = this.#source;
    const facts = await askTarget(request);
    await checkTarget(request, this.#names, sets, facts);
    await source.refuseMoves("Import when the resharding has finished.");
    if (request.isDryRun)
      for (const shard of source.map.shards.keys())
        await checkCommandStats(await source.clientOf(shard), facts, request);
    const spoolName = digestOf(`${request.addresses.map(formatAddress)} ${this.#names}`);
    try {
      if (!request.isDryRun) await this.#openTargets(sets, facts);
      const targets = this.#targets;
      const parts = { request, facts, source, targets, spoolDirectory, spoolName };
      this.#followers = new ShardFollowers(parts);
      await this.#runFollowers(this.#followers);
      for (const target of targets) request.counts.commands += target.commandCount;
      await Promise.all(targets.map((target) => target.end()));
    } catch (error) {
      throw await leaveTargets(request, this.#targets, error);
    }
  }

  async #openTargets(sets: TargetSets, { valueBytesMax }: TargetFacts): Promise<void> {
    const { obstacles, match, isFollowing, isReplacing, environment } = this.#request;
    const { isCluster, shardOfSlot } = this.#source.map;
    const warn = (text: string) =>
      this.#followers ? this.#followers.say(text) : environment.stderr.write(`dkv: ${text}\n`);
    for (const [index, source] of this.#names.entries()) {
      const shard = isCluster ? { index, shardOfSlot } : undefined;
      const target = await ImportTarget.openAt(sets, {
        source,
        rules: { obstacles, match, valueBytesMax, isShared: isReplacing, shard },
        isReadOnly: isFollowing && !isReplacing,
        patienceMs: isFollowing ? Infinity : OPEN_PATIENCE_MS,
        warn,
      });
      this.#targets.push(target);
    }
    // Another import may have begun at the same moment.
    await checkSources(this.#request, this.#names, sets);
  }

  /** Ctrl-C is the cut-over. SIGTERM is not, since a supervisor sends it to start the tool again. */
  async #runFollowers(followers: ShardFollowers): Promise<void> {
    const { environment, signal, isFollowing, isDryRun } = this.#request;
    let isCutOver = false;
    const release = environment.onInterrupt(() => {
      isCutOver = isFollowing && !isDryRun && followers.isCopied;
    });
    const onSignal = () => {
      release();
      if (!isCutOver)
        return followers.stop(new ToolError("interrupted", { exitCode: EXIT_FAILED }));
      followers.say("applying the source's last writes");
      followers.catchUp().catch((error) => followers.stop(error));
    };
    // The listeners of one signal have to run first.
    const soon = () => environment.clock.immediate(onSignal);
    if (signal.aborted) soon();
    else signal.addEventListener("abort", soon);
    await followers.run().finally(release);
  }
}

/** Throws ToolError and ObstacleError. */
export async function importFromServer(
  server: SourceServer,
  flags: ServerImportFlags,
  request: ImportRequest,
): Promise<void> {
  if (server.database !== undefined)
    throw new ToolError("the source's URL names a database", {
      hint: "A copy by PSYNC has all databases: leave the number out.",
    });
  const source = await SourceShards.open(server);
  try {
    const sets = await TargetSets.find(request.addresses, request.connection);
    const origin = (await recordedOrigin(source, sets)) ?? originOf(server);
    const names = shardNames(source, flags.match, request).map((name) => `${name}${origin}`);
    await new ServerImport(request, source, names).run(sets, flags.spoolDirectory);
  } finally {
    source.close();
  }
}
