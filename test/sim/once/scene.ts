/** One client keeps a book through a forwarder. The steps that the schedules share stop its commands at a chosen moment. */
import { assert } from "../../../src/base/assert.ts";
import type { Log } from "../../../src/wal/log.ts";
import { partsOf } from "../../support/store-parts.ts";
import type { ClientLink, Reply } from "../cluster/client-link.ts";
import type { ClusterServer } from "../cluster/cluster-server.ts";
import type { Pipeline } from "../cluster/own-keys.ts";
import type { DoubtReason } from "./doubt-audit.ts";
import { Book, type EntryKind } from "./own-books.ts";
import { allDone, type Exchange, type Stage } from "./stage.ts";

/** How far a write has come: its frame is at the writer alone, at the replicas too, or committed. Its reply never arrives. */
export const MOMENTS = ["lost", "copied", "committed"] as const;
export type Moment = (typeof MOMENTS)[number];

/** More than a small store keeps in memory. */
const BALLAST_WRITES = 20;

export function logOf({ store }: ClusterServer): Log {
  return partsOf(store).log;
}

/** Fails a schedule that has missed its situation. */
export function expectSituation(hasArisen: boolean, what: string): void {
  if (!hasArisen) throw new Error(`the situation has not arisen: ${what}`);
}

/** Lets the first attempt to log each receipt throw `interrupt`, as a full segment does. Returns the numbers of their commands. */
export function interruptReceipts({ store }: ClusterServer, interrupt: Error): ReadonlySet<number> {
  const { receipts } = store;
  const append = receipts.append.bind(receipts);
  const numbers = new Set<number>();
  receipts.append = (receipt, isFreeing) => {
    if (numbers.has(receipt.number)) return append(receipt, isFreeing);
    numbers.add(receipt.number);
    throw interrupt;
  };
  return numbers;
}

export class Scene {
  readonly stage: Stage;
  readonly book: Book;
  readonly forwarder: ClusterServer;
  readonly link: ClientLink;
  /** The node that got the commands, or their repeat. */
  writer: ClusterServer;
  /** Its epoch, and the last frame before these commands. */
  epoch = 0;
  baseIndex = 0;
  #sent: { pipeline: Pipeline; exchange: Exchange } | undefined = undefined;

  /** By default the forwarder is any node but the writer. */
  constructor(stage: Stage, choose?: (writer: ClusterServer) => ClusterServer) {
    this.stage = stage;
    this.book = new Book(`book-${stage.random.below(1e9)}`);
    const writer = stage.writerOf(this.book.tag);
    this.writer = writer;
    this.forwarder =
      choose?.(writer) ?? stage.random.pick(stage.nodes.up.filter((each) => each !== writer));
    this.link = stage.connect(this.forwarder)[0]!;
    stage.ask(this.link, [this.book.fillBallast]);
    stage.play(this.link, this.book.pipeline(["append", "incr", "add"]));
    this.turnTo(writer);
  }

  /** Makes `writer` the node that the next steps disturb. */
  turnTo(writer: ClusterServer): void {
    this.writer = writer;
    this.epoch = writer.member!.epoch;
    this.baseIndex = logOf(writer).newestIndex;
  }

  get hasWritten(): boolean {
    return logOf(this.writer).newestIndex > this.baseIndex;
  }

  get isAnswered(): boolean {
    return this.#sent!.exchange.replies !== undefined;
  }

  send(kinds: readonly EntryKind[]): void {
    const pipeline = this.book.pipeline(kinds);
    this.#sent = { pipeline, exchange: this.stage.send(this.link, pipeline.commands) };
  }

  /** Returns when the writer's next write has come that far. The cuts that keep it there last until Stage.heal(). */
  stopAt(moment: Moment): void {
    const { stage, writer, forwarder } = this;
    const replicas = stage.replicasOf(writer);
    stage.until(() => this.hasWritten, "the writer has written");
    const index = logOf(writer).newestIndex;
    if (moment === "lost") stage.cut([writer], stage.nodes.up);
    else if (moment === "copied") stage.cut(replicas, [writer]);
    else stage.cut([writer], [forwarder]);
    if (moment === "copied")
      stage.until(() => replicas.every(({ member }) => member!.lastIndex >= index), "it is copied");
    if (moment === "committed")
      stage.until(() => writer.member!.commitIndex >= index, "it is committed");
    stage.pass(10);
    const isCommitted = writer.member!.commitIndex >= index;
    expectSituation(isCommitted === (moment === "committed"), `the write is ${moment}`);
  }

  /** Stops the next write, and kills its writer. Returns the successor. */
  killAt(moment: Moment): ClusterServer {
    this.stopAt(moment);
    this.stage.kill(this.writer);
    return this.awaitSuccessor(moment !== "lost");
  }

  awaitSuccessor(hasFrame: boolean): ClusterServer {
    const successor = this.stage.writerOf(this.book.tag, this.writer);
    const what = `the successor ${hasFrame ? "has" : "lacks"} the frame`;
    expectSituation(this.framesAt(successor) > 0 === hasFrame, what);
    return successor;
  }

  /** Returns how many of the writer's frames after `baseIndex` a successor has. */
  framesAt(successor: ClusterServer): number {
    const next = logOf(successor).epochRuns.find(({ epoch }) => epoch > this.epoch);
    assert(next !== undefined, "a successor has a frame of its own");
    return next.first - 1 - this.baseIndex;
  }

  /** Ends the forwarder's link to the writer, which does not notice that for long. */
  breakLink(): void {
    const { stage, writer, forwarder } = this;
    const heal = stage.cut([forwarder], [writer]);
    stage.network.reset(forwarder.name, writer.name);
    stage.pass(10);
    heal();
  }

  /** Writes at the writer until earlier records have left a small store's memory. */
  writeBallast(writer = this.writer): void {
    const [direct] = this.stage.connect(writer);
    for (let left = BALLAST_WRITES; left > 0; left--)
      this.stage.ask(direct!, [this.book.fillBallast]);
    this.stage.pass(1000);
  }

  /** Checks the replies against the book, and returns them. */
  replies(): Reply[] {
    const replies = this.stage.repliesOf(this.#sent!.exchange);
    this.#sent!.pipeline.check(replies);
    return replies;
  }

  /** Every command has to get its true reply. */
  finish(): void {
    allDone(this.replies());
    this.audit();
  }

  /** The outcome has to be unknown, for that reason. */
  finishInDoubt(reason: DoubtReason): void {
    this.replies();
    this.audit();
    const { reasons } = this.stage.doubts;
    expectSituation(reasons.at(-1) === reason, `unknown by ${reason}, but by [${reasons}]`);
  }

  /** Heals the cluster, and compares the keys with the book. */
  audit(): void {
    const { stage, book } = this;
    stage.heal();
    stage.play(stage.connect(this.forwarder)[0]!, book.audit());
  }
}
