/**
 * Replicated stores beside a model that has the contents after each unit. A subclass says what the contents are. The disk of the
 * last node is traced, so that it can be opened as power failures would have left it.
 */
import { expect } from "bun:test";
import type { Checkpoint } from "../../src/store/directory/checkpoint.ts";
import { CheckpointStaging } from "../../src/store/directory/checkpoint-staging.ts";
import type { Store } from "../../src/store/store.ts";
import { CrashStates } from "../support/crash-states.ts";
import { type DiskImage, TracedFileSystem } from "../support/traced-file-system.ts";
import { Node, settle, World, type WorldOptions } from "./replicated-nodes.ts";

/** The contents after each unit of the writer's log. */
type History<Contents> = { index: number; contents: Contents }[];

/** What is known when a disk changes. */
interface Moment<Contents> {
  readonly history: History<Contents>;
  /** The last committed frame that the node has durably. */
  readonly kept: number;
}

export abstract class ModelWorld<Contents> extends World {
  readonly #options: WorldOptions;
  #history: History<Contents>;
  /** Only the last steps may kill the last node, since a kill ends the trace. */
  readonly #disk = new TracedFileSystem<Moment<Contents>>(new Map(), () => this.#moment());

  constructor(options: WorldOptions, empty: Contents) {
    super(options);
    this.#options = options;
    this.#history = [{ index: 0, contents: empty }];
    this.nodes[2]!.fileSystem = this.#disk;
  }

  /** Throws unless the node shows `contents`. */
  protected abstract compare(node: Node, contents: Contents): Promise<void>;

  /** Runs a unit of the writer. `change` gets the contents before it, and returns those after it. It may throw a Refusal. */
  async change(change: (store: Store, before: Contents) => Contents): Promise<void> {
    let next = this.#history.at(-1)!;
    await this.write(({ store }) => {
      const contents = change(store, this.#history.at(-1)!.contents);
      next = { index: this.writer.log.openIndex, contents };
      return [];
    });
    this.#history.push(next);
  }

  override async elect(node: Node): Promise<void> {
    const kept = this.writer === undefined ? 0 : node.table.commonPrefix(this.writer.table);
    this.#history = this.#history.filter(({ index }) => index <= kept);
    await super.elect(node);
  }

  /** Compares the node with the model, as of the frame that it has applied. */
  async check(node: Node, history = this.#history): Promise<void> {
    const { store } = node.session;
    while (store.hold.isTaken) await store.hold.released;
    const applied = store.replica?.appliedIndex ?? Number.POSITIVE_INFINITY;
    await this.compare(node, history.findLast(({ index }) => index <= applied)!.contents);
  }

  async catchUp(): Promise<void> {
    await settle();
    const isBehind = (node: Node) => node.replicated.replica.appliedIndex < this.writer.last;
    for (let tries = 0; this.replicas.some(isBehind); tries++) {
      if (tries > 10_000) throw new Error("the replicas do not catch up");
      for (const node of this.replicas) await this.ship(node);
      await settle();
      this.commit(true);
    }
  }

  /** Replaces a replica's data by the writer's tables. */
  async installCheckpoint(node: Node): Promise<void> {
    await this.catchUp();
    await this.writer.session.flush();
    const checkpoint = await this.writer.replicated.checkpoint();
    if (checkpoint === undefined) return;
    const staging = await stage(checkpoint, node);
    // The checkpoint may end before the node's log does.
    const durable = Math.min(checkpoint.last, node.log.durableIndex);
    node.truncation = { table: node.table, durable };
    node.session.store = await node.replicated.install(staging);
    node.truncation = undefined;
    node.durable = node.last;
    await this.check(node);
    await this.catchUp();
  }

  /** Gives a replica the writer's tables under its own log, after `meanwhile`. Returns whether it has taken them. */
  async renew(node: Node, meanwhile: () => Promise<void>): Promise<boolean> {
    const index = this.writer.last + 1;
    do await this.catchUp();
    while (!this.writer.replicated.advanceCheckpoint(index));
    const staging = await stage((await this.writer.replicated.checkpoint())!, node);
    await meanwhile();
    const { last } = node;
    const isRenewed = await node.replicated.renew(staging, node.replicated.replica.appliedIndex);
    node.session.store = node.replicated.store;
    if (node.last !== last)
      throw new Error(`a renewal has cut the log from ${last} to ${node.last}`);
    node.durable = last;
    await this.check(node);
    return isRenewed;
  }

  /** Checks the states in which a power failure may have left the traced disk, at about `count` random moments. */
  async failPower(count: number): Promise<void> {
    const { trace } = this.#disk;
    const states = new CrashStates(this.#disk);
    let checked = 0;
    for (const [at, { stamp, change }] of trace.entries()) {
      if (this.random() < count / trace.length) {
        const { name, image } = states.choose(this.random);
        await this.#checkAfterPowerFailure(image, stamp).catch((cause: Error) => {
          throw new Error(`change ${at} of ${trace.length}, ${name}: ${cause.message}`, { cause });
        });
        checked++;
      }
      states.add(change);
    }
    expect(checked).toBeGreaterThan(count / 4);
  }

  /** Opens the disk, and checks it before and after the node learns what is committed. */
  async #checkAfterPowerFailure(image: DiskImage, moment: Moment<Contents>): Promise<void> {
    const { history, kept } = moment;
    const node = new Node("C", this.#options, this.clock, 3);
    node.fileSystem = new TracedFileSystem<unknown>(image, () => undefined);
    await node.open();
    expect(node.last).toBeGreaterThanOrEqual(kept);
    await this.check(node, history);
    const { replica } = node.replicated;
    if (kept > replica.appliedIndex) replica.commit(kept);
    await replica.indexing;
    await settle();
    expect(replica.appliedIndex).toBeGreaterThanOrEqual(kept);
    await this.check(node, history);
    await node.replicated.close();
  }

  #moment(): Moment<Contents> {
    if (this.writer === undefined) return { history: [...this.#history], kept: 0 };
    const { table, durable, committed } = this.stampOf(this.nodes[2]!);
    const kept = Math.min(durable, committed, table.commonPrefix(this.writer.table));
    return { history: [...this.#history], kept };
  }
}

async function stage(checkpoint: Checkpoint, node: Node): Promise<CheckpointStaging> {
  const staging = new CheckpointStaging(node.fileSystem, "/data");
  for (const [number, { name, bytes }] of checkpoint.files.entries()) {
    const content = new Uint8Array(bytes);
    await checkpoint.read(number, 0, content);
    staging.write(name, content, 0);
    await staging.finish(name);
  }
  for (const _ of staging.complete(checkpoint));
  checkpoint.release();
  return staging;
}
