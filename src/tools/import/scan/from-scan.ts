/**
 * `import --scan`: copies a running server or cluster with ordinary reads, for services that forbid PSYNC.
 *
 * With --follow it subscribes to the source's changes first (change-reports.ts), makes one pass over all keys, and then copies
 * each reported key again. There are no offsets to resume from: after a lost connection or a new start, a new pass deletes
 * what only the target has, and copies all keys again.
 */

import { sleep } from "../../../base/clock.ts";
import { isAtLeast } from "../../../base/record/formats.ts";
import type { ClientOptions, ServerAddress } from "../../client/resp-client.ts";
import type { SourceServer } from "../../client/source-options.ts";
import { ServerAway } from "../../remote/node-link.ts";
import { Pace } from "../../remote/pace.ts";
import { infoOf, RemoteKeyspace, refuseSame } from "../../remote/remote-keyspace.ts";
import { EXIT_FAILED, ToolError } from "../../tool-error.ts";
import type { ImportRequest } from "../import-request.ts";
import { awaitIndexes } from "../index-wait.ts";
import type { CommandSink } from "../rdb-copy.ts";
import {
  checkSources,
  checkTarget,
  digestOf,
  leaveTargets,
  namePrefix,
  originOf,
} from "../source-records.ts";
import { ImportTarget } from "../target.ts";
import { askTarget, checkCommandStats, type TargetFacts } from "../target-facts.ts";
import { TargetSets } from "../target-sets.ts";
import { IndexCopier } from "./index-copier.ts";
import { KeyCopier } from "./key-copier.ts";
import { LibraryCopier } from "./library-copier.ts";
import { ScanSession, type ScanSessionParts } from "./scan-session.ts";

export interface ScanFlags {
  /** The text of the pattern. */
  readonly match: string;
  readonly rate: number | undefined;
}

const RETRY_MS = 500;
const PATIENCE_MS = 120_000;
const NO_SINK: CommandSink = {
  write: () => undefined,
  room: () => Promise.resolve(),
  flush: () => Promise.resolve(),
};

function sourceName(server: SourceServer, match: string, request: ImportRequest): string {
  return `${namePrefix(request)}:scan-${digestOf(`${server.database} ${match}`)}${originOf(server)}`;
}

/** Connects to the first server that answers. Throws ServerAway. */
async function openFirst(addresses: readonly ServerAddress[], options: ClientOptions) {
  let cause: ToolError | undefined;
  for (const address of addresses) {
    try {
      return await RemoteKeyspace.open(address, options);
    } catch (error) {
      if (!(error instanceof ToolError)) throw error;
      cause ??= error;
    }
  }
  throw new ServerAway(cause!.message, { hint: cause!.hint, cause });
}

/** Their DUMP leaves out parts of hashes and streams. */
async function refuseLossyDumps({ nodes }: RemoteKeyspace): Promise<void> {
  for (const node of nodes) {
    const version = (await infoOf(node, "server")).get("dkv_version");
    if (version !== undefined && !isAtLeast(version, "0.15.0"))
      throw new ToolError(`${node.name} is dkv ${version}, whose DUMP drops parts of values`, {
        hint: "Upgrade it first, or import a file of dkv export.",
        exitCode: EXIT_FAILED,
      });
  }
}

class ScanImport {
  readonly #server: SourceServer;
  readonly #request: ImportRequest;
  readonly #parts: ScanSessionParts;
  readonly #sink: CommandSink;
  readonly #stopped = Promise.withResolvers<never>();
  /** The URL's address, then the nodes that the source had at the last connection. */
  #addresses: readonly ServerAddress[];
  #session: ScanSession | undefined = undefined;
  #stop: ToolError | undefined = undefined;
  #isCopied = false;
  #isCuttingOver = false;
  #lastText = "";

  constructor(
    server: SourceServer,
    flags: ScanFlags,
    request: ImportRequest,
    target: { readonly facts: TargetFacts; readonly sink: CommandSink },
  ) {
    const { facts, sink } = target;
    const checkStop = () => {
      if (this.#stop !== undefined) throw this.#stop;
    };
    const guarded: CommandSink = {
      write: (database, words) => {
        checkStop();
        sink.write(database, words);
      },
      room: () => sink.room(),
      flush: () => sink.flush(),
    };
    this.#server = server;
    this.#request = request;
    this.#sink = sink;
    this.#addresses = [server.address];
    this.#parts = {
      request,
      database: server.database,
      keys: new KeyCopier(request, facts, guarded),
      libraries: new LibraryCopier(request, guarded),
      indexes: (server.database ?? 0) === 0 ? new IndexCopier(request, guarded) : undefined,
      pace: new Pace(request.environment.clock, flags.rate),
      runIds: new Set(),
      readTarget: () => sink.flush().then(() => openFirst(request.addresses, request.connection)),
      checkStop,
      say: (text) => this.say(text),
    };
  }

  say(text: string): void {
    if (text === this.#lastText) return;
    this.#lastText = text;
    this.#session?.clearLine();
    this.#request.environment.stderr.write(`dkv: ${text}\n`);
  }

  /** `isResumed`: the target has keys from an earlier run. Ctrl-C is the cut-over; SIGTERM is not, since a supervisor sends it. */
  async run(source: RemoteKeyspace, isResumed: boolean): Promise<void> {
    const { environment, signal, isFollowing, isDryRun } = this.#request;
    const release = environment.onInterrupt(() => {
      this.#isCuttingOver = isFollowing && !isDryRun && this.#isCopied;
    });
    const onSignal = () => {
      release();
      if (this.#isCuttingOver) return this.say("copying the source's last changes");
      this.#stop = new ToolError("interrupted", { exitCode: EXIT_FAILED });
      this.#stopped.reject(this.#stop);
    };
    // The listeners of one signal have to run first.
    const soon = () => environment.clock.immediate(onSignal);
    if (signal.aborted) soon();
    else signal.addEventListener("abort", soon);
    const work = isFollowing && !isDryRun ? this.#follow(source, isResumed) : this.#copy(source);
    try {
      await Promise.race([work, this.#stopped.promise]);
    } finally {
      release();
      signal.removeEventListener("abort", soon);
      this.#session?.close();
    }
  }

  #open(source: RemoteKeyspace): ScanSession {
    this.#addresses = [this.#server.address, ...source.nodes.map(({ client }) => client.address)];
    this.#session = new ScanSession(this.#parts, source);
    return this.#session;
  }

  async #copy(source: RemoteKeyspace): Promise<void> {
    const { isFollowing, isDryRun, counts } = this.#request;
    const session = this.#open(source);
    if (isFollowing) await session.subscribe();
    await session.pass(false);
    if (await source.hasLayoutChanged())
      throw new ToolError("slots of the source have changed their node, so keys may be missing", {
        exitCode: EXIT_FAILED,
      });
    if (!isDryRun)
      counts.notes.add("Keys were read one after the other: writes meanwhile may be missing.");
  }

  async #follow(first: RemoteKeyspace, isResumed: boolean): Promise<void> {
    const { clock } = this.#request.environment;
    for (let attempt = 0; ; attempt++) {
      try {
        const source =
          attempt === 0 ? first : await openFirst(this.#addresses, this.#server.options);
        const session = this.#open(source);
        await session.subscribe();
        await session.pass(isResumed || attempt > 0);
        await this.#sink.flush();
        await awaitIndexes(this.#request, () => this.#stop !== undefined);
        this.#isCopied = true;
        this.say(
          "all keys are copied; following. To cut over, stop the source's writes and press Ctrl-C",
        );
        await session.follow(() => this.#isCuttingOver);
        return await session.cutOver();
      } catch (error) {
        this.#session?.close();
        // The cut-over waits only for a source that can be reached.
        const isUnreached = this.#session === undefined;
        if (!(error instanceof ServerAway) || (this.#isCuttingOver && isUnreached)) throw error;
        this.#parts.checkStop();
        this.say(`${error.message}; all keys will be copied again`);
        this.#session = undefined;
        await sleep(clock, RETRY_MS);
        this.#parts.checkStop();
      }
    }
  }
}

/** Throws ToolError and ObstacleError. */
export async function importByScan(
  server: SourceServer,
  flags: ScanFlags,
  request: ImportRequest,
): Promise<void> {
  const { isFollowing, isReplacing, isDryRun, environment } = request;
  const source = await RemoteKeyspace.open(server.address, server.options);
  let target: ImportTarget | undefined;
  try {
    await refuseLossyDumps(source);
    const name = sourceName(server, flags.match, request);
    const facts = await askTarget(request);
    const sets = await TargetSets.find(request.addresses, request.connection);
    // A key would be set back to the value that was read, over a client's write.
    const own = await openFirst(request.addresses, request.connection);
    await refuseSame(source, own).finally(() => own.close());
    await checkTarget(request, [name], sets, facts);
    // No command of the source is replayed, so none is an obstacle.
    if (isDryRun)
      for (const { client } of source.nodes)
        await checkCommandStats(client, facts, { ...request, isFollowing: false });
    else
      target = await ImportTarget.openAt(sets, {
        source: name,
        obstacles: request.obstacles,
        isReadOnly: isFollowing && !isReplacing,
        patienceMs: isFollowing ? Infinity : PATIENCE_MS,
        warn: (text) => environment.stderr.write(`dkv: ${text}\n`),
      });
    // Another import may have begun at the same moment.
    if (!isDryRun) await checkSources(request, [name], sets);
    const isResumed = target?.marks.some((mark) => mark !== "") === true;
    if (isResumed && isFollowing && isReplacing)
      throw new ToolError(
        "the source may have deleted keys meanwhile, and with --replace its former keys cannot be told from the target's others",
        {
          hint: "End this import with --end, delete the source's keys from the target, and import again.",
        },
      );
    const sink = target ?? NO_SINK;
    await new ScanImport(server, flags, request, { facts, sink }).run(source, isResumed);
    await target?.end();
  } catch (error) {
    throw target === undefined ? error : await leaveTargets(request, [target], error);
  } finally {
    source.close();
  }
}
