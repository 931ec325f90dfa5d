import { expect, test } from "bun:test";
import type { Clock } from "../../../src/base/clock.ts";
import { CurrentTopology } from "../../../src/cluster/current-topology.ts";
import { Topology } from "../../../src/cluster/topology.ts";
import { Config } from "../../../src/config/config.ts";
import { SHARED_DIRECTIVES } from "../../../src/config/shared-directives.ts";
import type { KeyEvents } from "../../../src/execution/pubsub/key-events.ts";
import { bodyOf, type Tell } from "../../../src/routing/pubsub/mesh-codec.ts";
import { SharedSettings } from "../../../src/routing/shared-state/shared-settings.ts";
import { PROBES } from "./directive-probes.ts";

let nowMs = 1_000_000_000;
const HOUR_MS = 3_600_000;
const IDS = ["a", "b", "c"];

/** A node's settings. Its changes go to the nodes in `linked`. */
class SettingsNode {
  readonly config: Config;
  readonly settings: SharedSettings;
  readonly linked: SettingsNode[] = [];

  readonly warnings: unknown[] = [];
  /** How far this node's system clock is ahead. */
  skewMs = 0;

  /** The first word may be one of IDS. Otherwise the node is one that no other has met. */
  constructor(...words: string[]) {
    const nodeId = IDS.includes(words[0]!) ? words.shift()! : `${++nowMs}`;
    this.config = Config.load({ argv: words, environment: {} });
    const nodes = new Map(IDS.map((id) => [id, { zone: "", machine: "", isPresent: true }]));
    const bootMs = nowMs;
    const parts = {
      nodeId,
      logger: { warn: (fields: unknown) => void this.warnings.push(fields) },
      topology: new CurrentTopology(
        new Topology(0, [], undefined, [], () => ({ sets: [], nodes })),
        "plain",
      ),
      clock: { wallMs: () => ++nowMs + this.skewMs, monotonicMs: () => ++nowMs - bootMs } as Clock,
      config: this.config,
      events: {} as KeyEvents,
    };
    this.settings = new SharedSettings(parts, (...entry) => {
      for (const node of this.linked) node.take(...entry);
    });
  }

  readonly take: Tell = (type, number, name, body) =>
    this.settings.adopt({ type, number, name, ...body! });

  greet(other: SettingsNode): SettingsNode {
    this.settings.greet(other.take);
    return other;
  }
}

test.each([
  ["the same file", "1", 5],
  ["the file that CONFIG REWRITE has written", "5", 5],
  ["a changed file", "9", 9],
])("after CONFIG SET timeout 5, a node that starts with %s", (_, value, expected) => {
  const first = new SettingsNode("--timeout", "1");
  first.config.set([["timeout", "5"]]);
  const second = first.greet(new SettingsNode("--timeout", value));
  expect(second.config.get("timeout")).toBe(expected);
  const third = second.greet(new SettingsNode("--timeout", "1"));
  expect(third.config.get("timeout")).toBe(expected === 5 ? 5 : 1);
});

/** Nodes whose files have these values of `timeout`, all linked with each other. */
class SettingsSet {
  readonly nodes: SettingsNode[] = [];

  constructor(...files: string[]) {
    for (const [at, file] of files.entries()) this.start(at, file);
  }

  get values(): number[] {
    return this.nodes.map(({ config }) => config.get("timeout"));
  }

  start(at: number, file: string): void {
    const started = new SettingsNode(IDS[at]!, "--timeout", file);
    this.nodes[at] = started;
    for (const node of this.nodes)
      node.linked.splice(0, IDS.length, ...this.nodes.filter((other) => other !== node));
    for (const node of started.linked) node.greet(started);
  }

  set(at: number, value: string): void {
    this.nodes[at]!.config.set([["timeout", value]]);
  }
}

test("a node that restarts with the file of an earlier CONFIG REWRITE takes the later value", () => {
  const set = new SettingsSet("1", "1", "1");
  set.set(0, "5");
  set.nodes[1]!.settings.onRewrite();
  set.set(0, "7");
  set.start(1, "5");
  expect(set.values).toEqual([7, 7, 7]);
});

test("a node that restarts with its unchanged file takes the value, though the other files differ", () => {
  const set = new SettingsSet("1", "2", "3");
  set.set(0, "7");
  for (const at of [1, 2, 0, 1]) set.start(at, `${at + 1}`);
  expect(set.values).toEqual([7, 7, 7]);
  expect(set.nodes.flatMap(({ warnings }) => warnings)).toEqual([]);
});

test("a rolling restart takes back a CONFIG SET that was written into the files", () => {
  const set = new SettingsSet("1", "1", "1");
  set.set(0, "5");
  for (const node of set.nodes) node.settings.onRewrite();
  set.start(0, "1");
  expect(set.values).toEqual([1, 5, 5]);
  expect(set.nodes[0]!.warnings).toEqual([{ directive: "timeout" }]);
  for (const at of [1, 2]) set.start(at, "1");
  expect(set.values).toEqual([1, 1, 1]);
});

test("a rolling restart with changed files takes back a CONFIG SET of a node whose clock was ahead", () => {
  const set = new SettingsSet("1", "1", "1");
  set.nodes[0]!.skewMs = HOUR_MS;
  set.set(0, "5");
  for (const at of [0, 1, 2]) set.start(at, "9");
  expect(set.values).toEqual([9, 9, 9]);
});

test("CONFIG SET at a node that has kept its own value wins over one of a node whose clock was ahead", () => {
  const set = new SettingsSet("1", "1", "1");
  set.nodes[0]!.skewMs = HOUR_MS;
  set.set(0, "5");
  set.start(1, "9");
  expect(set.values).toEqual([5, 9, 5]);
  set.set(1, "7");
  expect(set.values).toEqual([7, 7, 7]);
});

test("a value keeps its age while it passes from one restarted node to the next", () => {
  const first = new SettingsNode();
  first.config.set([["timeout", "5"]]);
  nowMs += 1000;
  const [changed, unchanged] = [new SettingsNode("--timeout", "9"), new SettingsNode()];
  first.greet(unchanged).greet(changed);
  expect([unchanged, changed].map(({ config }) => config.get("timeout"))).toEqual([5, 9]);
});

test("the baselines of nodes that the cluster has forgotten are dropped", () => {
  const first = new SettingsNode("a");
  first.config.set([["timeout", "5"]]);
  const sizes = new Set<number>();
  for (let count = 0; count < 5; count++) {
    const passing = new SettingsNode();
    passing.linked.push(first);
    first.greet(passing);
    first.settings.greet((_type, _number, _name, body) =>
      sizes.add(`${body!.bytes}`.split(" ").length),
    );
  }
  expect(sizes.size).toBe(1);
});

test.each([0, -HOUR_MS])(
  "a node that ran during a change by a clock %d ms ahead takes it late, whatever its file says",
  (skewMs) => {
    const [first, second] = [new SettingsNode(), new SettingsNode("--timeout", "9")];
    first.skewMs = skewMs;
    nowMs += 1000;
    first.config.set([["timeout", "5"]]);
    expect(first.greet(second).config.get("timeout")).toBe(5);
  },
);

test("a linked node takes a change, even if its clock is ahead", () => {
  const first = new SettingsNode();
  first.linked.push(new SettingsNode("--timeout", "9"));
  first.skewMs = -HOUR_MS;
  first.config.set([["timeout", "5"]]);
  expect(first.linked[0]!.config.get("timeout")).toBe(5);
});

test("the later of two changes wins at both nodes", () => {
  const [first, second] = [new SettingsNode(), new SettingsNode()];
  first.config.set([["timeout", "7"]]);
  second.config.set([["timeout", "5"]]);
  expect(first.greet(second).greet(first).config.get("timeout")).toBe(5);
  expect(second.config.get("timeout")).toBe(5);
});

test("every shared directive can be set to the text that CONFIG GET shows, and passes between nodes", () => {
  const first = new SettingsNode("--masterauth", "ü and a space");
  const pairs = [...SHARED_DIRECTIVES].map(
    (name) => [name, first.config.getString(name)!] as const,
  );
  const second = new SettingsNode();
  const changed: string[] = [];
  for (const name of SHARED_DIRECTIVES) second.config.onChange(name, () => changed.push(name));
  first.linked.push(second);
  expect(first.config.set(pairs)).toBeUndefined();
  expect(changed.map((name) => [name, second.config.getString(name)])).toEqual(
    pairs.map((pair) => [...pair]),
  );
});

test("each shared directive has a probe, and no other one has", () => {
  expect(Object.keys(PROBES).sort()).toEqual([...SHARED_DIRECTIVES].sort());
});

test("a node takes no directive that it does not share, and no malformed entry", () => {
  const node = new SettingsNode();
  const hex = (...words: string[]) => words.map((word) => Buffer.from(word).toString("hex"));
  for (const words of [
    hex("maxclients", "7", "", "0"),
    hex("timeout", "7", ""),
    hex("timeout", "7", "", "x"),
    hex("timeout", "x", "", "0"),
  ])
    node.take("directive", 0, "5000", bodyOf(Buffer.from(words.join(" "))));
  expect([node.config.get("maxclients"), node.config.get("timeout")]).toEqual([10000, 0]);
});
