/** One simulated replica set with data in tables, whose disks a test makes sick. */
import { expect, spyOn } from "bun:test";
import { SickDiskWatch } from "../../../src/cluster/leadership/sick-disk.ts";
import type { ClusterNodeOptions } from "../../../src/cluster/node/cluster-node.ts";
import { TableRefetcher } from "../../../src/lsm/table-refetch.ts";
import { contentsOf, look } from "../../sim/cluster/store-contents.ts";
import { TraceLogger } from "../../sim/cluster/trace-logger.ts";
import { LargeCluster, type Machine } from "../../sim/scale/large-cluster.ts";
import { execute } from "../../sim/string-commands.ts";
import { flipBitAt } from "../../support/disk-damage.ts";
import { partsOf } from "../../support/store-parts.ts";

const KEYS = 60;

export const healthOf = ({ node }: Machine) => node!.store.housekeeping.health;

/** Until it is disposed of, all damage is too wide for a refetch, and needs a copy. */
export const withoutRefetch = () =>
  spyOn(TableRefetcher.prototype, "refetch").mockResolvedValue("too-large");

export class SickSet extends LargeCluster {
  readonly #values = new Map<string, string>();

  constructor(store: Partial<ClusterNodeOptions["store"]> = {}, seed = 1) {
    super(1, seed);
    this.storeOptions = { compression: () => "none", ...store };
    this.onStarted = (node, { clock }) => {
      new SickDiskWatch({ node, clock, logger: new TraceLogger(() => undefined) });
      clock.every(1000, () => node.store.housekeeping.maintain());
    };
    this.add(3);
    this.runUntil("a writer", () => this.isServedBy(1));
    this.write(KEYS);
    this.#dropRecentLog();
  }

  /** Members keep their last 40 s of log for receipts. An empty node would catch up from that, and need no copy. */
  #dropRecentLog(): void {
    const { retainBytesMax } = this;
    this.retainBytesMax = 0;
    this.runFor(250);
    this.retainBytesMax = retainBytesMax;
    this.runFor(250);
    for (const { node, process } of this.machines) {
      expect(node!.store.housekeeping.disk.keptLogBytes).toBe(0);
      // A power failure would bring the files back.
      process.life!.fileSystem.syncDirectory("/data/wal");
    }
  }

  get writer(): Machine {
    return this.writers[0]!;
  }

  get replicas(): Machine[] {
    return this.machines.filter((machine) => machine !== this.writer);
  }

  /** Writes new keys, whose values begin with <0>, <1> and so on. */
  write(count: number, isAwaited = true): void {
    for (let i = 0; i < count; i++) {
      this.runUntil("writes", () => this.writer?.node?.member?.admission === "accept");
      const { store } = this.writer.node!;
      const key = `${this.#values.size}`;
      const value = `<${key}>`.padEnd(6000, "v");
      this.#values.set(key, value);
      this.resultOf(
        "a write",
        look(store, 0, () => execute(store, Buffer.from(key), { kind: "set", value })),
      );
      if (isAwaited) this.runUntil("a commit", () => store.committed >= store.log.newestIndex);
    }
  }

  /** Flips a bit of `text` in a file whose name ends so. Returns its place, and a function that takes that back. */
  spoil({ process }: Machine, text: string, ending = ".table") {
    const [path, bytes] = [...process.disk.image()].find(
      ([name, content]) => name.endsWith(ending) && Buffer.from(content).includes(text),
    )!;
    const offset = Buffer.from(bytes).indexOf(text);
    const flip = () => flipBitAt(process.life!.fileSystem, path, offset);
    flip();
    return { path, offset, flip };
  }

  /** Damages a table, and runs until the node knows. */
  corrupt(machine: Machine): string {
    const { path } = this.spoil(machine, "<1>");
    healthOf(machine).suspect(path);
    this.runUntil("known damage", () => healthOf(machine).isCorrupt);
    return path;
  }

  restart(machine: Machine): void {
    this.switchOff(machine);
    machine.process.boot();
    this.runUntil("a start", () => machine.node !== undefined);
  }

  /** Runs until there are three sound members, and compares their data with all that was written. */
  expectWhole(): void {
    const isWell = (machine: Machine) => {
      const { member, store, checkpoints } = machine.node ?? {};
      if (!member?.status().isMember || checkpoints?.receiving || healthOf(machine).isCorrupt)
        return false;
      return (
        !partsOf(store!).pipeline.isStopped &&
        store!.committed === this.writer?.node?.member?.lastIndex
      );
    };
    this.runUntil("a whole set", () => this.machines.every(isWell));
    const contents = this.nodes.map((node) =>
      this.resultOf(
        "all keys",
        contentsOf(() => node.store, "sharded"),
      ),
    );
    for (const { entries, size } of contents) {
      expect([...this.#values].filter(([key, value]) => entries.get(key)?.value !== value)).toEqual(
        [],
      );
      expect([entries, size]).toEqual([contents[0]!.entries, entries.size]);
    }
  }
}
