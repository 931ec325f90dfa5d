import { expect, test } from "bun:test";
import type { Clock } from "../../src/base/clock.ts";
import { CurrentTopology } from "../../src/cluster/current-topology.ts";
import { Topology } from "../../src/cluster/topology.ts";
import { Config } from "../../src/config/config.ts";
import { SHARED_DIRECTIVES } from "../../src/config/shared-directives.ts";
import type { KeyEvents } from "../../src/execution/pubsub/key-events.ts";
import { bodyOf, type Tell } from "../../src/routing/pubsub/mesh-codec.ts";
import { SharedSettings } from "../../src/routing/pubsub/shared-settings.ts";

let nowMs = 1000;

/** A node's settings. Its changes go to the nodes in `linked`. */
class SettingsNode {
  readonly config: Config;
  readonly settings: SharedSettings;
  readonly linked: SettingsNode[] = [];

  constructor(...argv: string[]) {
    this.config = Config.load({ argv, environment: {} });
    const parts = {
      topology: new CurrentTopology(new Topology(0, []), "plain"),
      clock: { wallMs: () => ++nowMs } as Clock,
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

test("a node that ran during the change takes it late, whatever its file says", () => {
  const [first, second] = [new SettingsNode(), new SettingsNode("--timeout", "9")];
  first.config.set([["timeout", "5"]]);
  expect(first.greet(second).config.get("timeout")).toBe(5);
});

test("a linked node takes a change, even if its clock is ahead", () => {
  const first = new SettingsNode();
  nowMs += 1000;
  first.linked.push(new SettingsNode("--timeout", "9"));
  nowMs -= 1000;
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

test("a node takes no directive that it does not share, and no malformed entry", () => {
  const node = new SettingsNode();
  const hex = (...words: string[]) => words.map((word) => Buffer.from(word).toString("hex"));
  for (const words of [hex("maxclients", "7", ""), hex("timeout", "7"), hex("timeout", "x", "")])
    node.take("directive", 0, "5000", bodyOf(Buffer.from(words.join(" "))));
  expect([node.config.get("maxclients"), node.config.get("timeout")]).toEqual([10000, 0]);
});
