/**
 * Commands about the server as a whole: TIME, ROLE, MONITOR, SHUTDOWN, COMPACT, SCRUB, TRIAL, FINALIZE and saving
 * (https://redis.io/docs/latest/commands/?group=server).
 *
 * dkv needs no snapshots and has no file to rewrite: every write is in the log, and compaction runs all the time. SAVE and BGSAVE
 * write an RDB file, or bring the backup up to date (execution/saves.ts). Their replies are those of Redis, because tools wait for
 * these words.
 */

import { type Clock, MicrosecondClock } from "../../base/clock.ts";
import { FORMATS } from "../../base/record/formats.ts";
import { CommandError } from "../../base/reply-errors.ts";
import { whyNotFinalize } from "../../cluster/format-gate.ts";
import { replicationOffset } from "../../cluster/replication-status.ts";
import { isWord, SYNTAX_ERROR } from "../../execution/arguments.ts";
import type { Client } from "../../execution/client.ts";
import { audienceOf } from "../../execution/cluster-context.ts";
import type { CommandContext, Handlers, ServerContext } from "../../execution/handler.ts";
import { replyModules } from "../shared/modules.ts";
import { masterLink } from "./info/following.ts";
import { connectedReplicas, linkState } from "./info/replication.ts";
import { oneLine } from "./info/text.ts";
import { whenDurable } from "./server-wait.ts";

const SAVING = "ERR Background save already in progress";
const NOT_PRIMARY =
  "ERR FINALIZE is for the primary of each replica set: run `dkv cluster finalize`";
const NOT_FINALIZED =
  "TRYAGAIN the log takes no frame now: free some disk space, or wait until a long script has ended";

/** Programs use TIME as a unique name, so all clients of a server read the same clock. */
const microsecondClocks = new WeakMap<Clock, MicrosecondClock>();

function time({ server: { clock }, reply }: CommandContext): void {
  if (!microsecondClocks.has(clock)) microsecondClocks.set(clock, new MicrosecondClock(clock));
  const micros = microsecondClocks.get(clock)!.read();
  reply.array(2);
  reply.bulkLatin1(String(Math.floor(micros / 1e6)));
  reply.bulkLatin1(String(micros % 1e6));
}

function role({ server, client, store, reply }: CommandContext): void {
  const status = server.cluster?.replication.status(audienceOf(client, server.config));
  const asReplica = (to: { host: string; port: number } | undefined, state: string, at: number) => {
    reply.array(5);
    reply.bulkString("slave");
    reply.bulkString(to?.host ?? "");
    reply.integer(to?.port ?? 0);
    reply.bulkString(state);
    reply.integer(at);
  };
  const link = masterLink(server);
  if (link !== undefined) {
    asReplica(link, link.roleState, link.state === "following" ? link.appliedOffset : -1);
    return;
  }
  if (status?.isServing === false && !server.cluster!.isGateway) {
    const offset = status.role === "spare" ? -1 : replicationOffset(status);
    asReplica(status.writer, linkState(status), offset);
    return;
  }
  const replicas = status === undefined ? [] : connectedReplicas(status);
  reply.array(3);
  reply.bulkString("master");
  reply.integer(status === undefined ? store.log.writtenBytes : replicationOffset(status));
  reply.array(replicas.length);
  for (const { host, port, durable } of replicas) {
    reply.array(3);
    reply.bulkString(host);
    reply.bulkString(`${port}`);
    reply.bulkString(`${durable}`);
  }
}

function lastSave({ server, reply }: CommandContext): void {
  reply.integer(Math.floor(server.saves.state.lastSaveMs / 1000));
}

/** Resolves with the error for the client, if there is one. */
async function saveNow({ saves }: ServerContext): Promise<string | undefined> {
  if (saves.isBusyFor(undefined)) return SAVING;
  const problem = await saves.request({});
  return problem === undefined ? undefined : `ERR cannot save: ${oneLine(problem)}`;
}

function save({ server, store, reply }: CommandContext): void {
  let error: string | undefined;
  if (server.saves.isOn) {
    error = store.prepare(() => saveNow(server), "save");
  } else {
    const index = store.log.newestIndex;
    store.prepare(() => new Promise<void>((resolve) => whenDurable(server, index, resolve)));
    server.statistics.noteSave(server.clock.wallMs());
  }
  if (error === undefined) reply.ok();
  else reply.error(Buffer.from(error).toString("latin1"));
}

function backgroundSave({ server, store, client, request, reply }: CommandContext): void {
  const { saves } = server;
  const { transaction } = client;
  const hasWord = (word: string) => request.count === 2 && isWord(request, 1, word);
  const kind = (saves.backup && (["base", "adopt"] as const).find(hasWord)) ?? "log";
  if (request.count > 1 && kind === "log" && !hasWord("schedule")) {
    reply.error(SYNTAX_ERROR);
    return;
  }
  if (!saves.isOn) {
    const startMs = server.clock.wallMs();
    whenDurable(server, store.log.newestIndex, () => server.statistics.noteSave(startMs));
  } else if (client.routing?.isPeer === true && transaction === undefined) {
    void saves.request({ isForReplica: true, kind });
  } else if (saves.isBusyFor(transaction) || (saves.isRunningByRule && kind === "log")) {
    reply.error(SAVING);
    return;
  } else {
    void saves.request({ isInBackground: true, kind, transaction });
  }
  reply.simple(`Background saving ${begun(client)}`);
}

function rewriteLog({ server: { saves }, reply, client }: CommandContext): void {
  if (saves.renewsAof) void saves.request({});
  reply.simple(`Background append only file rewriting ${begun(client)}`);
}

/** The replies are those of Kvrocks. A transaction may run again, and then meets its own compaction. */
function compact({ store, client, reply }: CommandContext): void {
  const { compaction } = store.housekeeping;
  if (compaction.isRunning && client.transaction === undefined) {
    reply.error("ERR compact in-progress");
    return;
  }
  compaction.start();
  reply.ok();
}

function scrub({ store, reply }: CommandContext): void {
  store.housekeeping.scrub.start();
  reply.ok();
}

function trial({ server, store, reply }: CommandContext): void {
  const outcomes = store.prepare(() => server.trials.runAll(), "trial");
  reply.map(outcomes.size);
  for (const [name, outcome] of outcomes) {
    reply.bulkString(name);
    reply.bulkString(outcome);
  }
}

/** Resolves with true when a frame of the latest format is on this node's disk. */
async function finalizeNow(server: ServerContext): Promise<boolean> {
  const { store } = server;
  await store.nextTurn();
  if (!store.housekeeping.finalize()) return false;
  await new Promise<void>((resolve) => whenDurable(server, store.log.newestIndex, resolve));
  return true;
}

/** Replies with the format, once that is committed. */
function finalize({ server, store, reply }: CommandContext): void {
  const obstacle = server.cluster && whyNotFinalize(server.cluster.topology.value);
  const error = store.replica === undefined ? obstacle : NOT_PRIMARY;
  if (error !== undefined) throw new CommandError(error);
  const isDone = store.prepare(() => finalizeNow(server), "finalize");
  const { format } = FORMATS.at(-1)!;
  if (!isDone || store.log.format < format) throw new CommandError(NOT_FINALIZED);
  store.tagNewest();
  reply.integer(format);
}

/** Returns the word for the reply. In a transaction, Redis postpones the work until EXEC has finished. */
function begun({ transaction }: Client): string {
  return transaction === undefined ? "started" : "scheduled";
}

/** SHUTDOWN closes the connection without a reply. SAVE and NOSAVE concern only the RDB file. */
function shutdown({ server, client, request, reply }: CommandContext): void {
  const given = new Set<string>();
  for (let at = 1; at < request.count; at++) {
    const option = ["nosave", "save", "now", "force", "abort"].find((word) =>
      isWord(request, at, word),
    );
    if (option === undefined) {
      reply.error(SYNTAX_ERROR);
      return;
    }
    given.add(option);
  }
  const isAbort = given.delete("abort");
  if ((isAbort && given.size > 0) || (given.has("nosave") && given.has("save"))) {
    reply.error(SYNTAX_ERROR);
  } else if (isAbort) {
    reply.error("ERR No shutdown in progress.");
  } else {
    client.isClosing = true;
    if (server.scripts.long?.invocation !== undefined) server.scripts.long.kill();
    server.saves.planStop([...given]);
    server.shutdown();
  }
}

function monitor({ server, client, reply }: CommandContext): void {
  if (client.transaction !== undefined) {
    reply.error("ERR MONITOR isn't allowed for DENY BLOCKING client");
    return;
  }
  client.isMonitor = true;
  server.clients.addMonitor(client);
  server.broker.holdReplyIfPlain(client);
  reply.ok();
}

export const SERVER_HANDLERS: Handlers = {
  bgrewriteaof: rewriteLog,
  bgsave: backgroundSave,
  compact,
  finalize,
  lastsave: lastSave,
  "module|list": ({ reply, server }) => replyModules(reply, server.config.isRedis8),
  monitor,
  role,
  save,
  scrub,
  shutdown,
  time,
  trial,
};
