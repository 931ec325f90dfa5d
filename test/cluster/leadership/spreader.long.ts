/** Four simulated sets on three machines spread their writers, at production's times. */
import { expect, spyOn, test } from "bun:test";
import { SPREAD_TIMES } from "../../../src/cluster/leadership/spreader.ts";
import { LargeCluster, type Machine, ZONES } from "../../sim/scale/large-cluster.ts";

const SETS = 4;
const { steadyMs, turnMs, cooldownMs } = SPREAD_TIMES;
/** Every set has had its turn by then. */
const ROUND_MS = (SETS + 1) * turnMs;

class SharedCluster extends LargeCluster {
  handoverCount = 0;

  constructor() {
    super(SETS, 1);
    this.onLog = (_, line) => {
      if (line.startsWith("hands over to spread")) this.handoverCount++;
    };
    this.add(SETS * ZONES.length, (each) => {
      each.sharedMachine = each.zone;
      each.zone = "";
      each.spreadsPrimaries = true;
    });
    this.runUntil("all sets serve", () => this.isServedBy(SETS));
  }

  on(name: string): Machine[] {
    return this.machines.filter(({ sharedMachine }) => sharedMachine === name);
  }

  writersOn(name: string): Machine[] {
    return this.writers.filter(({ sharedMachine }) => sharedMachine === name);
  }

  get isEven(): boolean {
    return (
      ZONES.map((name) => this.writersOn(name).length)
        .sort()
        .join() === "1,1,2"
    );
  }

  untilEven(limitMs = steadyMs + 2 * ROUND_MS): number {
    return this.runUntil("the writers are even", () => this.isEven, limitMs);
  }

  reboot(name: string): void {
    this.restart(this.on(name));
  }

  restart(machines: readonly Machine[]): void {
    for (const each of machines) this.switchOff(each);
    this.runFor(8000);
    for (const each of machines) each.process.boot();
    this.runUntil("all sets serve", () => this.isServedBy(SETS));
  }

  expectCalm(ms: number): void {
    const before = this.handoverCount;
    this.runFor(ms);
    expect(this.handoverCount).toBe(before);
  }

  /** As an operator does before work on the machine. */
  relieve(name: string): void {
    for (const { node } of this.writersOn(name)) this.resultOf("a handover", node!.handOver());
  }
}

test("a new cluster begins even, and a machine gets its share back with the fewest handovers", () => {
  const cluster = new SharedCluster();
  expect(cluster.isEven).toBe(true);
  cluster.reboot("a");
  cluster.reboot("b");
  const lacking = ZONES.filter((name) => cluster.writersOn(name).length === 0);
  cluster.expectCalm(steadyMs - turnMs);
  cluster.untilEven();
  cluster.expectCalm(steadyMs + ROUND_MS);
  expect(cluster.handoverCount).toBe(lacking.length);
  const { nodes } = cluster.writers[0]!.node!.topology.value.layout;
  expect([...nodes.values()].filter(({ isRelieved }) => isRelieved)).toEqual([]);
});

test("a writer stays while the third member of its set has just restarted", () => {
  const cluster = new SharedCluster();
  cluster.reboot("a");
  cluster.runFor(steadyMs / 2);
  const { writers } = cluster;
  cluster.restart([...cluster.on("b"), ...cluster.on("c")].filter((it) => !writers.includes(it)));
  cluster.expectCalm(steadyMs - turnMs);
  cluster.untilEven();
});

test("a machine that fails every minute gets a writer only once", () => {
  const cluster = new SharedCluster();
  cluster.runFor(steadyMs + turnMs);
  const counts = Array.from({ length: 3 }, () => {
    cluster.reboot("a");
    cluster.runFor(50_000);
    return cluster.writersOn("a").length;
  });
  expect(counts).toEqual([1, 0, 0]);
  cluster.untilEven();
});

test("an operator's handover stands until the machine has restarted, or its time is over", () => {
  const cluster = new SharedCluster();
  cluster.relieve("a");
  cluster.reboot("a");
  cluster.untilEven();
  cluster.runFor(turnMs);
  cluster.relieve("b");
  cluster.runFor(cooldownMs - turnMs);
  expect(cluster.writersOn("b")).toEqual([]);
  cluster.untilEven();
});

test("writers without the directive let their turns pass", () => {
  const cluster = new SharedCluster();
  for (const each of cluster.machines) each.spreadsPrimaries = false;
  cluster.reboot("a");
  cluster.expectCalm(steadyMs + ROUND_MS);
  const last = cluster.writers
    .filter(({ sharedMachine }) => cluster.writersOn(sharedMachine!).length > 1)
    .sort((a, b) => (a.node!.formerSetId < b.node!.formerSetId ? 1 : -1))[0]!;
  last.spreadsPrimaries = true;
  last.node!.spreader.look();
  cluster.untilEven();
});

/** Each begins an obstacle, and returns the function that ends it. */
const OBSTACLES: Record<string, (cluster: SharedCluster) => () => void> = {
  "its disk is sick"(cluster) {
    const set = (isSick: boolean) => {
      for (const { node } of cluster.on("a")) node!.candidacy.report("corrupt disk", isSick);
    };
    set(true);
    return () => set(false);
  },
  "it has another version"(cluster) {
    for (const each of cluster.on("a")) each.version = "0.14.0";
    cluster.reboot("a");
    return () => {
      for (const each of cluster.on("a")) delete each.version;
      cluster.reboot("a");
    };
  },
  "its replicas lag"({ writers }) {
    const members = writers.map(({ node }) => node!.member!);
    return override(members, "commitIndex", Number.MAX_SAFE_INTEGER);
  },
  "slots move"({ writers }) {
    const movers = writers.map(({ node }) => node!.mover!);
    return override(movers, "isResting", false);
  },
};

function override<T extends object>(objects: T[], name: keyof T, value: unknown): () => void {
  for (const each of objects) Object.defineProperty(each, name, { value, configurable: true });
  return () => {
    for (const each of objects) delete each[name];
  };
}

test.each(Object.keys(OBSTACLES))("a machine gets no writer while %s", (name) => {
  const cluster = new SharedCluster();
  cluster.reboot("a");
  const end = OBSTACLES[name]!(cluster);
  cluster.runFor(steadyMs + ROUND_MS);
  expect(cluster.writersOn("a")).toEqual([]);
  end();
  cluster.untilEven();
});

test("a writer whose handovers fail tries less and less often", () => {
  const cluster = new SharedCluster();
  cluster.reboot("a");
  const spies = cluster.writers.map(({ node }) =>
    spyOn(node!.member!, "handOver").mockReturnValue(),
  );
  cluster.runFor(4 * steadyMs);
  expect(Math.max(...spies.map(({ mock }) => mock.calls.length))).toBe(2);
});
