/**
 * The schedules in which a forwarded write could run twice, get lost, or get a wrong reply. Each one asserts that its situation has
 * arisen. The client's book checks replies and keys, and the stage's audit judges each unknown outcome.
 */
import { spyOn } from "bun:test";
import { slotOfName } from "../../../src/base/slots/slot.ts";
import { Founding } from "../../../src/cluster/formation/founding.ts";
import { SEGMENT_FULL } from "../../../src/store/units/interrupt.ts";
import { FORMAT_MAX } from "../../../src/wal/frame.ts";
import { LogRoom } from "../../../src/wal/log-room.ts";
import type { Reply } from "../cluster/client-link.ts";
import type { ClusterServer } from "../cluster/cluster-server.ts";
import { type ClusterSwarm, pauseHeldUnits } from "../cluster/cluster-swarm.ts";
import type { EntryKind } from "./own-books.ts";
import { OWN_SCHEDULES } from "./own-schedules.ts";
import { expectSituation, interruptReceipts, logOf, type Moment, Scene } from "./scene.ts";
import {
  atMoments,
  copies,
  LANES,
  PIPELINE,
  type Schedule,
  withSingleFrames,
  withSmallStore,
} from "./schedule-parts.ts";
import { allDone, Stage } from "./stage.ts";

const KIB = 1024;

const withTwoSets = (swarm: ClusterSwarm): ClusterSwarm => ({ ...swarm, initialSets: 2 });

const throughSpare = (stage: Stage): Scene => new Scene(stage, () => stage.spare);

function writerDies(stage: Stage, moment: Moment, lanes: typeof LANES): void {
  for (const kinds of lanes) {
    const scene = new Scene(stage);
    scene.send(kinds);
    scene.killAt(moment);
    scene.finish();
  }
}

/** An idle forwarder asks for a floor every few seconds. */
function writeFollowsFloor(stage: Stage): void {
  const scene = new Scene(stage);
  stage.pass(7000);
  scene.send(PIPELINE);
  scene.killAt("committed");
  scene.finish();
}

/** `hold` keeps the unit from running, until the function that it returns is called. */
function writerReturns(stage: Stage, hold: (scene: Scene) => () => void): void {
  const scene = throughSpare(stage);
  const { writer, book } = scene;
  const release = hold(scene);
  scene.send(PIPELINE);
  stage.pass(50);
  expectSituation(!scene.hasWritten, "the unit waits");
  writer.life.process.pause();
  const successor = scene.awaitSuccessor(false);
  allDone(scene.replies());
  writer.life.process.resume();
  stage.until(() => writer.member!.epoch === successor.member!.epoch, "the old writer follows");
  stage.pass(200);
  stage.handOver(successor, writer);
  stage.pass(200);
  expectSituation(stage.writerOf(book.tag) === writer, "the old writer has its role again");
  release();
  scene.audit();
}

function linkBreaksAtParkedUnit(stage: Stage): void {
  const scene = new Scene(stage);
  const release = scene.writer.parkCommands();
  scene.send(PIPELINE);
  stage.pass(50);
  scene.breakLink();
  stage.pass(500);
  expectSituation(!scene.hasWritten, "the unit waits");
  release();
  finishInEpoch(scene);
}

function linkBreaksAtColdRead(stage: Stage): void {
  const scene = new Scene(stage);
  const { writer } = scene;
  scene.writeBallast();
  scene.turnTo(writer);
  let reads = 0;
  writer.life.process.disk.hangMicros = (call) => (call === "read" && reads++ === 0 ? 600_000 : 0);
  scene.send(["append", "incr"]);
  stage.until(() => reads > 0, "the writer reads a table");
  scene.breakLink();
  stage.pass(400);
  expectSituation(!scene.hasWritten, "the unit waits for its block");
  finishInEpoch(scene);
}

function linkBreaksAtLongScript(stage: Stage): void {
  const scene = new Scene(stage);
  const { hold } = scene.writer.store;
  scene.send(["long script"]);
  stage.until(() => hold.isTaken, "the script holds the store");
  scene.breakLink();
  stage.pass(80);
  expectSituation(hold.isTaken, "the script still runs");
  finishInEpoch(scene);
}

/** After a second without a quorum the writer withdraws its replies. */
function commitIsLate(stage: Stage, lateMs: number, breaksLink: boolean): void {
  const scene = new Scene(stage);
  const heal = stage.loseFrames(scene.writer);
  scene.send(PIPELINE);
  stage.until(() => scene.hasWritten, "the writer has written");
  if (breaksLink) scene.breakLink();
  stage.pass(lateMs);
  expectSituation(scene.writer.member!.commitIndex === scene.baseIndex, "nothing is committed");
  heal();
  finishInEpoch(scene);
}

/** The question must not be answered from frames that the writer's successor lacks. */
function writerDiesAfterQuestion(stage: Stage): void {
  const scene = throughSpare(stage);
  stage.loseFrames(scene.writer);
  scene.send(PIPELINE);
  stage.until(() => scene.hasWritten, "the writer has written");
  scene.breakLink();
  stage.pass(500);
  stage.kill(scene.writer);
  scene.awaitSuccessor(false);
  scene.finish();
}

function finishInEpoch(scene: Scene): void {
  scene.finish();
  const { stage, book, epoch } = scene;
  expectSituation(stage.writerOf(book.tag).member!.epoch === epoch, "the epoch has lasted");
}

/** Full segments divide the commands among frames. The writer dies once for each prefix of these that its successor can have. */
function everyPrefixCommits(stage: Stage, kinds: readonly EntryKind[]): void {
  for (let prefix = 1, frames = 2; prefix < frames; prefix++) {
    const scene = throughSpare(stage);
    const { writer, baseIndex } = scene;
    const replicas = stage.replicasOf(writer);
    const heal = stage.loseFrames(writer);
    stage.cut([writer], [scene.forwarder]);
    scene.send(kinds);
    stage.pass(200);
    frames = logOf(writer).newestIndex - baseIndex;
    expectSituation(frames >= 3, `the commands have several frames, but have ${frames}`);
    heal();
    const hasPrefix = ({ member }: ClusterServer) => member!.lastIndex >= baseIndex + prefix;
    stage.until(() => replicas.some(hasPrefix), "a replica has the prefix");
    stage.kill(writer);
    const found = scene.framesAt(scene.awaitSuccessor(true));
    expectSituation(found === prefix, `the successor has ${prefix} frames, but has ${found}`);
    scene.finish();
  }
}

/** A block that is not cached takes a unit back between two commands with equal replies. */
function unitIsTakenBackWithinRun(stage: Stage): void {
  const scene = throughSpare(stage);
  const { writer } = scene;
  scene.writeBallast();
  scene.turnTo(writer);
  let reads = 0;
  writer.life.process.disk.hangMicros = (call) => (call === "read" && ++reads > 0 ? 500_000 : 0);
  scene.send(["copy", "add", "add", "incr", "add"]);
  scene.stopAt("committed");
  expectSituation(reads > 0, "a command of the run waits for its block");
  writer.life.process.disk.hangMicros = () => 0;
  stage.kill(writer);
  scene.finish();
}

function receiptsFindSegmentsFull(stage: Stage): void {
  const scene = throughSpare(stage);
  const numbers = interruptReceipts(scene.writer, SEGMENT_FULL);
  stage.play(scene.link, scene.book.pipeline(["push", "take", "update", "transaction", "script"]));
  scene.turnTo(scene.writer);
  scene.send(["add", "get", "add", "add"]);
  scene.stopAt("committed");
  stage.until(() => numbers.size === 8, "each write is taken back once");
  stage.kill(scene.writer);
  scene.finish();
}

function secondWriterDiesAtQuestion(stage: Stage, moment: Moment): void {
  const scene = throughSpare(stage);
  const { writer, forwarder } = scene;
  const heal = stage.cut(stage.replicasOf(writer), [forwarder]);
  scene.send(PIPELINE);
  const second = scene.killAt(moment);
  stage.until(() => second.questionCount > 0, "the question arrives");
  stage.pass(stage.random.below(20));
  stage.revive(writer);
  stage.kill(second);
  heal();
  expectSituation(!scene.isAnswered, "the question has no answer");
  stage.writerOf(scene.book.tag, second);
  scene.finish();
}

/** A write that two writers have lost is refused, since it may be the cause. */
function finishAfterTwoLosses(scene: Scene, moment: Moment): void {
  const mayFail = ({ text }: Reply) => moment === "lost" && text?.startsWith("-ERR two primaries");
  allDone(scene.replies().filter((reply) => !mayFail(reply)));
  scene.audit();
}

function secondWriterDiesAtRepeat(stage: Stage, moment: Moment): void {
  const scene = throughSpare(stage);
  const first = scene.writer;
  scene.send(["append", "add", "add", "incr"]);
  scene.turnTo(scene.killAt("lost"));
  scene.stopAt(moment);
  stage.kill(scene.writer);
  stage.revive(first);
  scene.awaitSuccessor(moment !== "lost");
  finishAfterTwoLosses(scene, moment);
}

function forwarderIsDeposed(stage: Stage, moment: Moment): void {
  const scene = new Scene(stage, (writer) => stage.replicasOf(writer)[0]!);
  const { writer: first, forwarder } = scene;
  const { coordinator } = stage.replicasOf(first)[1]!;
  coordinator.suspend();
  scene.send(["append", "add", "add", "incr"]);
  scene.turnTo(scene.killAt("lost"));
  expectSituation(scene.writer === forwarder, "the forwarder is the writer");
  coordinator.resume();
  scene.stopAt(moment);
  stage.revive(first);
  stage.isolate(forwarder);
  forwarder.coordinator.suspend();
  scene.awaitSuccessor(moment !== "lost");
  forwarder.coordinator.resume();
  stage.heal();
  finishAfterTwoLosses(scene, moment);
}

/** Returns a scene whose write is committed, and whose forwarder cannot ask. */
function committedUnheard(stage: Stage): Scene {
  const scene = throughSpare(stage);
  scene.send(["append", "incr"]);
  scene.stopAt("committed");
  stage.isolate(scene.forwarder);
  stage.network.reset(scene.forwarder.name, scene.writer.name);
  return scene;
}

function finishWithoutFloor(scene: Scene, writer: ClusterServer): void {
  expectSituation(logOf(writer).firstIndex > scene.baseIndex + 1, "the log lacks the frame");
  scene.stage.heal();
  scene.finishInDoubt("deleted log");
}

function successorIsCopy(stage: Stage): void {
  const scene = committedUnheard(stage);
  const { writer } = scene;
  const replica = stage.replicasOf(writer)[0]!;
  stage.kill(replica);
  scene.writeBallast();
  const successor = stage.revive(replica);
  stage.until(() => stage.nodes.copies.size > 0, "the replica gets a checkpoint");
  stage.pass(1000);
  stage.handOver(writer, successor);
  finishWithoutFloor(scene, successor);
}

function diskIsFull(stage: Stage): void {
  const scene = committedUnheard(stage);
  const { disk } = scene.writer.life.process;
  scene.writeBallast();
  disk.foreignBytes = disk.options.capacityBytes;
  stage.pass(3000);
  disk.foreignBytes = 0;
  finishWithoutFloor(scene, scene.writer);
}

function floorIsFlushed(stage: Stage): void {
  const scene = committedUnheard(stage);
  scene.writeBallast();
  stage.pass(10_000);
  scene.writeBallast();
  stage.kill(scene.writer);
  scene.awaitSuccessor(true);
  stage.heal();
  scene.finish();
}

function quorumStaysAway(stage: Stage): void {
  const scene = throughSpare(stage);
  scene.send(["append", "incr"]);
  scene.stopAt("copied");
  for (const node of [scene.writer, stage.replicasOf(scene.writer)[0]!]) stage.kill(node);
  scene.finishInDoubt("time limit");
}

function slotMoves(stage: Stage, moment: Moment): void {
  const { nodes, random, swarm } = stage;
  const others = ({ setId }: ClusterServer) => nodes.up.filter((each) => each.setId !== setId);
  const scene = new Scene(stage, (writer) => random.pick(others(writer)));
  const { writer, forwarder, book } = scene;
  const destination = nodes.sets.find(({ id }) => id !== writer.setId)!.id;
  const replicas = stage.replicasOf(writer);
  scene.send(PIPELINE);
  // Only the question is held up: the forwarder may be the writer that takes the slot.
  const releases = replicas.map((replica) => replica.holdRequests());
  const successor = scene.killAt(moment);
  const slot = slotOfName(book.tag, swarm.slotHash);
  void successor.node.moveRequests.move([{ start: slot, end: slot }], destination, false);
  const owner = () => forwarder.node.topology.value.ownerOf(slot)?.id;
  stage.until(() => owner() === destination, "the slot has moved");
  stage.pass(random.below(500));
  expectSituation(!scene.isAnswered, "the slot has moved before the question");
  for (const release of releases) release();
  scene.finish();
}

/** Until it is disposed, no log rises by itself, as none of dkv 0.14.0 does in a cluster that is not finalized. */
function keepFormats(): Disposable {
  const stack = new DisposableStack();
  // A log raises itself within an attempt. Its other attempts matter only on a full disk.
  stack.use(spyOn(LogRoom.prototype, "attempt").mockReturnValue(true));
  stack.use(spyOn(Founding.prototype, "look").mockReturnValue(undefined));
  return stack;
}

/** The unit leaves while the log has an earlier format, and has no receipt. Its absence from the log proves nothing. */
function formatRises(stage: Stage, isBeforeRun: boolean): void {
  const scene = new Scene(stage, () => stage.spare);
  const { writer } = scene;
  const release = isBeforeRun ? writer.parkCommands() : undefined;
  scene.send(["append", "incr"]);
  if (!isBeforeRun) scene.stopAt("committed");
  expectSituation(logOf(writer).format < FORMAT_MAX, "the log has an older format");
  spyOn(LogRoom.prototype, "attempt").mockRestore();
  stage.until(() => writer.store.housekeeping.finalize(), "the format rises");
  stage.pass(100);
  scene.turnTo(writer);
  release?.();
  if (isBeforeRun) scene.stopAt("committed");
  stage.kill(writer);
  scene.replies();
  scene.audit();
}

/** Returns the replies of the client, and what is left in its queue. */
function popIsInDoubt(stage: Stage, moment: Moment, leaves: boolean) {
  const scene = new Scene(stage);
  const { writer, link, book } = scene;
  const { queue } = book.keys;
  const exchange = stage.send(link, [["BRPOP", queue, leaves ? "0" : "0.5"]]);
  stage.pass(100);
  stage.send(stage.connect(writer)[0]!, [["RPUSH", queue, "job"]]);
  scene.baseIndex++;
  scene.stopAt(moment);
  stage.kill(writer);
  stage.pass(stage.random.below(300));
  expectSituation(exchange.replies === undefined, "the attempt has no reply");
  if (leaves) link.abort();
  scene.awaitSuccessor(moment !== "lost");
  const replies = leaves ? [] : allDone(stage.repliesOf(exchange));
  stage.heal();
  const [left] = stage.ask(stage.connect(scene.forwarder)[0]!, [["LLEN", queue]]);
  const jobs = replies.filter(({ value }) => value !== null).length + Number(left!.value);
  const expected = leaves && moment !== "lost" ? 0 : 1;
  if (jobs !== expected) throw new Error(`${jobs} jobs are delivered or left, not ${expected}`);
}

const MIXED: readonly EntryKind[] = ["get", "claim", "incr", "copy", "get", "copy", "claim"];
const OLDER = {
  setUp: keepFormats,
  isSharded: true,
  adjust: (swarm: ClusterSwarm) => ({ ...swarm, keepsFormat: true }),
} as const;

export const SCHEDULES: Readonly<Record<string, Schedule>> = {
  ...atMoments("the writer dies", (stage, moment) => writerDies(stage, moment, LANES)),
  ...atMoments(
    "the writer dies after a held unit",
    (stage, moment) => writerDies(stage, moment, [["transaction"], ["get", "script", "incr"]]),
    ["lost", "copied"],
    { adjust: (swarm) => ({ ...swarm, holdsUnits: true }) },
  ),
  "the write is in the first frame after its floor": { play: writeFollowsFloor },
  "the writer pauses with a parked unit, loses its role, and regains it": {
    play: (stage) => writerReturns(stage, ({ writer }) => writer.parkCommands()),
  },
  "a unit arrives after its writer has lost and regained its role": {
    play: (stage) => writerReturns(stage, ({ writer }) => writer.holdRequests()),
  },
  "a link breaks while its unit is parked": { play: linkBreaksAtParkedUnit },
  "a link breaks during a cold read": { play: linkBreaksAtColdRead, adjust: withSmallStore },
  "a link breaks during a long script": {
    play: linkBreaksAtLongScript,
    adjust: (swarm) => ({ ...swarm, holdsUnits: true, turnMicros: 400 }),
  },
  "a link breaks before the commit": { play: (stage) => commitIsLate(stage, 500, true) },
  "a link breaks, and the writer dies before the commit": { play: writerDiesAfterQuestion },
  "a commit is so late that replies are withdrawn": {
    play: (stage) => commitIsLate(stage, 3000, false),
  },
  "frames end within a run of equal replies": {
    play: (stage) => everyPrefixCommits(stage, copies(7)),
    adjust: withSingleFrames,
  },
  "a unit is taken back within a run of equal replies": {
    play: unitIsTakenBackWithinRun,
    adjust: withSmallStore,
  },
  "each receipt finds its segment full": { play: receiptsFindSegmentsFull },
  "reads, writes without a change and writes share a lane": {
    play: (stage) => everyPrefixCommits(stage, [...MIXED, ...MIXED, ...MIXED]),
    adjust: withSingleFrames,
  },
  ...atMoments("the second writer dies during the question", secondWriterDiesAtQuestion, [
    "lost",
    "committed",
  ]),
  ...atMoments("the second writer dies during the repeat", secondWriterDiesAtRepeat),
  ...atMoments("the forwarder repeats as the writer, and is deposed", forwarderIsDeposed, [
    "lost",
    "copied",
  ]),
  "the successor has begun with a checkpoint": {
    play: successorIsCopy,
    adjust: (swarm) => ({ ...withSmallStore(swarm), retainBytesMax: 64 * KIB }),
  },
  "a full disk has cost the writer its log": { play: diskIsFull, adjust: withSmallStore },
  "the frame has been flushed to a table": { play: floorIsFlushed, adjust: withSmallStore },
  "no quorum returns within the time limit": { play: quorumStaysAway },
  ...atMoments("the slot moves before the question", slotMoves, ["lost", "committed"], {
    isSharded: true,
    adjust: withTwoSets,
  }),
  "the format rises before the unit runs": { ...OLDER, play: (stage) => formatRises(stage, true) },
  "the format rises before the question": { ...OLDER, play: (stage) => formatRises(stage, false) },
  ...atMoments("BRPOP times out in doubt", (stage, at) => popIsInDoubt(stage, at, false)),
  ...atMoments(
    "the client of BRPOP leaves in doubt",
    (stage, at) => popIsInDoubt(stage, at, true),
    ["lost", "committed"],
  ),
};

export function playSchedule(name: string, seed: number, show?: (line: string) => void): void {
  const schedule = SCHEDULES[name] ?? OWN_SCHEDULES[name]!;
  const mode = seed % 2 === 0 || schedule.isSharded === true ? "sharded" : "plain";
  // A writer's own clients wait for a multiple of this time. It is the product's default.
  const timeout = name in OWN_SCHEDULES ? { quorumTimeoutMs: 5000 } : {};
  const adjust = (swarm: ClusterSwarm) => ({ ...(schedule.adjust?.(swarm) ?? swarm), ...timeout });
  using _setUp = schedule.setUp?.();
  const stage = new Stage({ adjust, seed, mode, show });
  using _ = pauseHeldUnits(stage.swarm);
  schedule.play(stage);
}
