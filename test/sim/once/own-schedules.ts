/**
 * The schedules in which a writer stays up, and cannot commit the writes of its own clients. A client has to get the true reply if
 * the set has kept its write, and a refusal if it has not.
 */
import { commandNamed } from "../../../src/execution/table/command-table.ts";
import type { Command, Reply } from "../cluster/client-link.ts";
import type { ClusterServer } from "../cluster/cluster-server.ts";
import type { EntryKind } from "./own-books.ts";
import { expectSituation, logOf, Scene } from "./scene.ts";
import {
  atMoments,
  copies,
  LANES,
  PIPELINE,
  type Schedule,
  withSingleFrames,
  withSmallStore,
} from "./schedule-parts.ts";
import { allDone, type Stage } from "./stage.ts";

/** The successor lacks the write, or has it. */
const FATES = ["lost", "copied"] as const;
type Fate = (typeof FATES)[number];

/** Beyond cluster-quorum-timeout. */
const STALL_MS = 8000;

const GET = commandNamed("get")!;

const atWriter = (stage: Stage): Scene => new Scene(stage, (writer) => writer);

function expectOutcome(reply: Reply, fate: Fate): void {
  const expected = fate === "lost" ? "refused" : "done";
  if (reply.outcome !== expected) throw new Error(`a ${fate} write is ${reply.outcome}`);
}

function finish(scene: Scene, fate: Fate): void {
  const replies = scene.replies();
  expectOutcome(replies.at(-1)!, fate);
  if (fate === "copied") allDone(replies);
  scene.audit();
}

/** Returns the successor of a writer that hears no other node. */
function depose(scene: Scene, fate: Fate): ClusterServer {
  scene.stopAt(fate);
  scene.stage.isolate(scene.writer);
  const successor = scene.awaitSuccessor(fate === "copied");
  expectSituation(!scene.isAnswered, "the client waits");
  return successor;
}

function replicasStall(stage: Stage): void {
  const scene = atWriter(stage);
  const processes = stage.replicasOf(scene.writer).map(({ life }) => life.process);
  for (const process of processes) process.pause();
  scene.send(PIPELINE);
  stage.pass(STALL_MS);
  expectSituation(scene.hasWritten && !scene.isAnswered, "the client waits");
  for (const process of processes) process.resume();
  scene.finish();
}

/** By chance the writer also loses the coordinator, and learns of its successor only in the end. */
function partitionHeals(stage: Stage, fate: Fate, lanes: typeof LANES): void {
  for (const kinds of lanes) {
    const scene = atWriter(stage);
    const { coordinator } = scene.writer;
    const isAlone = stage.random.chance(0.5);
    if (isAlone) coordinator.suspend();
    const isRunAgain = kinds.length === 1 && kinds[0] === "transaction";
    scene.send(kinds);
    depose(scene, fate);
    stage.pass(stage.random.below(3000));
    if (isAlone) coordinator.resume();
    stage.heal();
    if (isRunAgain) scene.finish();
    else finish(scene, fate);
  }
}

function writerPauses(stage: Stage, fate: Fate): void {
  const scene = atWriter(stage);
  const { process } = scene.writer.life;
  scene.send(PIPELINE);
  scene.stopAt(fate);
  process.pause();
  scene.awaitSuccessor(fate === "copied");
  // The time limit counts only while the node runs.
  stage.pass(40_000);
  process.resume();
  stage.heal();
  finish(scene, fate);
}

function writerIsElectedAgain(stage: Stage): void {
  const scene = atWriter(stage);
  const { writer } = scene;
  const [first, second] = stage.replicasOf(writer);
  scene.send(PIPELINE);
  scene.stopAt("lost");
  writer.member!.resign(first!.identity.nodeId);
  for (const { coordinator } of [first!, second!]) coordinator.suspend();
  stage.healCuts();
  stage.until(() => writer.member!.isServing, "the writer has its role again");
  for (const { coordinator } of [first!, second!]) coordinator.resume();
  finish(scene, "copied");
}

/** The node gets no frame of a later epoch, so only the writer can tell it the outcome. */
function writerCannotFollow(stage: Stage, fate: Fate): void {
  const scene = atWriter(stage);
  const { writer, epoch } = scene;
  scene.send(PIPELINE);
  const successor = depose(scene, fate);
  stage.healCuts();
  stage.loseFrames(successor);
  expectOutcome(scene.replies().at(-1)!, fate);
  expectSituation(logOf(writer).epochRuns.at(-1)!.epoch === epoch, "the node has not followed");
  scene.audit();
}

/** No writer answers the node's question, as if it were of version 0.14.0. */
function writerTakesCheckpoint(stage: Stage, fate: Fate): void {
  const scene = atWriter(stage);
  scene.send(PIPELINE);
  const successor = depose(scene, fate);
  scene.writeBallast(successor);
  const release = successor.holdRequests();
  stage.heal();
  expectSituation(stage.nodes.copies.size > 0, "the node has taken a checkpoint");
  expectSituation(scene.isAnswered, "its own log has told the outcome");
  release();
  finish(scene, fate);
}

/** Full segments divide one batch among frames. The writer is deposed once for each prefix of these. */
function everyPrefixCommits(stage: Stage, kinds: readonly EntryKind[]): void {
  for (let prefix = 1, frames = 2; prefix < frames; prefix++) {
    const scene = atWriter(stage);
    const { writer, baseIndex } = scene;
    const replicas = stage.replicasOf(writer);
    const heal = stage.loseFrames(writer);
    scene.send(kinds);
    stage.pass(200);
    frames = logOf(writer).newestIndex - baseIndex;
    expectSituation(frames >= 3, `the commands have several frames, but have ${frames}`);
    heal();
    const hasPrefix = ({ member }: ClusterServer) => member!.lastIndex >= baseIndex + prefix;
    stage.until(() => replicas.some(hasPrefix), "a replica has the prefix");
    stage.isolate(writer);
    const found = scene.framesAt(scene.awaitSuccessor(true));
    expectSituation(found === prefix, `the successor has ${prefix} frames, but has ${found}`);
    stage.heal();
    const replies = scene.replies();
    expectOutcome(replies[0]!, "copied");
    expectOutcome(replies.at(-1)!, "lost");
    scene.audit();
  }
}

/** The successor has the write, but the read after it has run when the successor had taken another one. */
function readFollowsWrite(stage: Stage): void {
  const scene = atWriter(stage);
  const { writer, link, book } = scene;
  const { count, queue } = book.keys;
  writer.coordinator.suspend();
  const exchange = stage.send(link, [
    ["SET", count, "old"],
    ["BLPOP", queue, "2.5"],
    ["GET", count],
  ]);
  scene.stopAt("copied");
  stage.isolate(writer);
  stage.ask(stage.connect(scene.awaitSuccessor(true))[0]!, [["SET", count, "new"]]);
  const reads = writer.callsOf(GET);
  stage.until(() => writer.callsOf(GET) > reads, "the deposed writer reads");
  writer.coordinator.resume();
  stage.heal();
  const [set, , get] = stage.repliesOf(exchange);
  expectOutcome(set!, "copied");
  if (get!.value === "old") throw new Error("a read has gone back in time");
}

function popIsInDoubt(stage: Stage, fate: Fate): void {
  const scene = atWriter(stage);
  const { writer, link, book } = scene;
  const { queue } = book.keys;
  const pop = stage.send(link, [["BRPOP", queue, "0"]]);
  stage.pass(100);
  const push = stage.send(stage.connect(writer)[0]!, [["RPUSH", queue, "job"]]);
  scene.stopAt(fate);
  stage.isolate(writer);
  scene.awaitSuccessor(fate === "copied");
  stage.heal();
  expectOutcome(stage.repliesOf(push)[0]!, fate);
  if (fate === "lost") stage.ask(stage.connect(writer)[0]!, [["RPUSH", queue, "next"]]);
  const [popped] = allDone(stage.repliesOf(pop));
  if (`${popped!.value}` !== `${queue},${fate === "lost" ? "next" : "job"}`)
    throw new Error(`BRPOP answers ${popped!.text}`);
  const [left] = stage.ask(link, [["LLEN", queue]]);
  if (left!.value !== 0) throw new Error(`${left!.value} jobs are left`);
}

/** Each list of requests has a transaction that is lost, and must not run again. The last one has a watch. */
function transactionStaysLost(stage: Stage): void {
  const transaction = (key: string): Command[] => [["MULTI"], ["INCR", key], ["EXEC"]];
  for (const requestsOf of [
    (key: string) => [["INCR", key], ...transaction(key)],
    (key: string) => [...transaction(key), ["GET", key]],
    transaction,
  ]) {
    const scene = atWriter(stage);
    const { count } = scene.book.keys;
    const [before] = stage.ask(scene.link, [["GET", count]]);
    if (requestsOf === transaction) stage.ask(scene.link, [["WATCH", count]]);
    const exchange = stage.send(scene.link, requestsOf(count));
    scene.stopAt("lost");
    scene.awaitSuccessor(false);
    stage.heal();
    expectOutcome(stage.repliesOf(exchange).at(-1)!, "lost");
    const [after] = stage.ask(scene.link, [["GET", count]]);
    if (after!.value !== before!.value) throw new Error("a refused transaction has written");
  }
}

/** Returns a function that gives the channel's first message. An empty request has no reply, so that message takes its place. */
function listen(stage: Stage, server: ClusterServer, channel: string): () => unknown {
  const exchange = stage.send(stage.connect(server)[0]!, [["SUBSCRIBE", channel], []]);
  stage.pass(200);
  return () => {
    stage.ask(stage.connect(server)[0]!, [["PUBLISH", channel, "none"]]);
    return (stage.repliesOf(exchange)[1]!.value as string[])[2];
  };
}

/** PUBLISH has to be answered if and only if its message is sent. */
function messageFollowsWrite(stage: Stage, fate: Fate): void {
  for (const isInTransaction of [false, true]) {
    const scene = atWriter(stage);
    const { count } = scene.book.keys;
    const firstMessage = listen(stage, scene.writer, count);
    const pair = [
      ["INCR", count],
      ["PUBLISH", count, "news"],
    ];
    const requests = isInTransaction ? [["MULTI"], ...pair, ["EXEC"], ["PING"]] : pair;
    const exchange = stage.send(scene.link, requests);
    scene.stopAt(fate);
    stage.isolate(scene.writer);
    scene.awaitSuccessor(fate === "copied");
    stage.heal();
    expectOutcome(stage.repliesOf(exchange).at(isInTransaction ? -2 : -1)!, fate);
    const message = firstMessage();
    if (message !== (fate === "lost" ? "none" : "news"))
      throw new Error(`the message of a ${fate} write is ${message}`);
  }
}

/** Another client's read is given up before the replicas return. */
function messageOutlastsStall(stage: Stage): void {
  const { writer, link, book } = atWriter(stage);
  const { count } = book.keys;
  const firstMessage = listen(stage, writer, count);
  const [reader] = stage.connect(writer);
  const processes = stage.replicasOf(writer).map(({ life }) => life.process);
  for (const process of processes) process.pause();
  const exchange = stage.send(link, [
    ["MULTI"],
    ["INCR", count],
    ["PUBLISH", count, "news"],
    ["EXEC"],
  ]);
  stage.pass(100);
  const read = stage.send(reader!, [["GET", count]]);
  stage.pass(STALL_MS);
  expectSituation(read.replies?.[0]?.outcome === "refused", "the read is given up");
  for (const process of processes) process.resume();
  allDone(stage.repliesOf(exchange));
  if (firstMessage() !== "news") throw new Error("the message of an answered write is lost");
}

/** The client sends a message when its node has stepped down, and does not know the outcome of its transaction yet. */
function commandArrivesInDoubt(stage: Stage, fate: Fate): void {
  const scene = atWriter(stage);
  const { writer, link } = scene;
  const { count } = scene.book.keys;
  const firstMessage = listen(stage, writer, count);
  stage.ask(link, [["MULTI"], ["INCR", count]]);
  stage.send(link, [["EXEC"]]);
  scene.stopAt(fate);
  stage.isolate(writer);
  scene.awaitSuccessor(fate === "copied");
  stage.until(() => writer.member!.role !== "writer", "the writer steps down");
  stage.pass(200);
  // The empty request makes room for the reply to EXEC.
  const exchange = stage.send(link, [[], ["PUBLISH", count, "next"]]);
  stage.pass(200);
  stage.heal();
  const [exec, publish] = stage.repliesOf(exchange);
  expectOutcome(exec!, fate);
  allDone([publish!]);
  if (firstMessage() !== "next") throw new Error("a message that was sent in doubt is lost");
}

/** Only the end of its connection can tell the client of a loss. */
function writeHasNoReply(stage: Stage, fate: Fate): void {
  const scene = atWriter(stage);
  const [link] = stage.connect(scene.writer, 1, false);
  stage.send(link!, [
    ["CLIENT", "REPLY", "OFF"],
    ["INCR", scene.book.keys.count],
  ]);
  scene.stopAt(fate);
  stage.isolate(scene.writer);
  scene.awaitSuccessor(fate === "copied");
  stage.heal();
  if (link!.isOpen !== (fate === "copied"))
    throw new Error(`the connection of a ${fate} write is ${link!.isOpen ? "open" : "closed"}`);
}

function partitionLasts(stage: Stage): void {
  const scene = atWriter(stage);
  scene.send(["append", "incr"]);
  depose(scene, "copied");
  scene.finishInDoubt("time limit");
}

function selectOutlastsWrite(stage: Stage): void {
  const scene = atWriter(stage);
  const commands = [["MULTI"], ["SELECT", "0"], ["INCR", scene.book.keys.count], ["EXEC"]];
  const exchange = stage.send(scene.link, commands);
  scene.stopAt("lost");
  scene.awaitSuccessor(false);
  stage.heal();
  const { outcome } = stage.repliesOf(exchange).at(-1)!;
  if (outcome !== "unknown") throw new Error(`a transaction with SELECT is ${outcome}`);
}

export const OWN_SCHEDULES: Readonly<Record<string, Schedule>> = {
  "the replicas stall and return": { play: replicasStall },
  ...atMoments("its partition heals", (stage, fate) => partitionHeals(stage, fate, LANES), FATES),
  ...atMoments(
    "its partition heals after a held unit",
    (stage, fate) => partitionHeals(stage, fate, [["transaction"], ["script"]]),
    FATES,
    { adjust: (swarm) => ({ ...swarm, holdsUnits: true }) },
  ),
  ...atMoments("it pauses and resumes", writerPauses, FATES),
  "it resigns, and is elected again": { play: writerIsElectedAgain },
  ...atMoments("it gets no frames of its successor", writerCannotFollow, FATES),
  ...atMoments("it takes a checkpoint", writerTakesCheckpoint, FATES, {
    adjust: (swarm) => ({ ...withSmallStore(swarm), retainBytesMax: 64 * 1024 }),
  }),
  "its successor has a part of a batch": {
    play: (stage) => everyPrefixCommits(stage, [...copies(4), "get", "claim", ...copies(4)]),
    adjust: withSingleFrames,
  },
  "it reads without a lease after a write that is kept": { play: readFollowsWrite },
  ...atMoments("it has served BRPOP", popIsInDoubt, FATES),
  "a lost transaction is not alone, or has a watch": { play: transactionStaysLost },
  ...atMoments("a message follows the write", messageFollowsWrite, FATES),
  ...atMoments("the next command arrives in doubt", commandArrivesInDoubt, FATES),
  ...atMoments("the write has no reply", writeHasNoReply, FATES),
  "a message waits through a stall": { play: messageOutlastsStall },
  "its partition outlasts the time limit": { play: partitionLasts },
  "a lost transaction has changed its connection": { play: selectOutlastsWrite },
};
