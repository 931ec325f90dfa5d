/**
 * Keys that one simulated client alone uses, in long pipelines: it knows at any time what is in them, so every reply is
 * checked at once, and with it that the commands of a connection run in their order.
 *
 * A key whose state is not known any more is left for another one: what was lost on its way may still come to be.
 */

import type { SimRandom } from "../random.ts";
import { STRING_MODEL, type StringCall } from "../string-model.ts";
import type { Command, Reply } from "./client-link.ts";
import { commandOf, resultOf } from "./string-requests.ts";

interface OwnKey {
  readonly at: number;
  readonly name: string;
  state: string;
}

interface Step {
  readonly key: OwnKey;
  readonly call: StringCall;
}

/** Requests, and how their replies are to be looked at. */
export interface Pipeline {
  readonly commands: readonly Command[];
  check(replies: readonly Reply[]): void;
}

export interface OwnKeysOptions {
  readonly id: number;
  readonly random: SimRandom;
  readonly valueBytes: number;
  /** A hash tag for all keys. */
  readonly tag: string | undefined;
  /** Clocks are so wrong that reads may be stale. */
  readonly areReadsStale: boolean;
  /** A key is used from now on. */
  onKey(name: string): void;
}

const KEYS = 4;
const GROUP_SHARE = 0.1;
const GROUP_MAX = 4;
const MULTI: Command = ["MULTI"];
const EXEC: Command = ["EXEC"];

export class OwnKeys {
  readonly #options: OwnKeysOptions;
  /** By number. */
  readonly #keys = new Map<number, OwnKey>();
  #generation = 0;
  #lastValue = 0;

  constructor(options: OwnKeysOptions) {
    this.#options = options;
  }

  /** `length` commands, some of them in transactions. */
  pipeline(length: number): Pipeline {
    const { random } = this.#options;
    const commands: Command[] = [];
    const checks: ((replies: readonly Reply[]) => void)[] = [];
    while (commands.length < length) {
      const at = commands.length;
      const key = this.#pick();
      if (!random.chance(GROUP_SHARE)) {
        const step = { key, call: this.#choose() };
        commands.push(commandOf(key.name, step.call));
        checks.push((replies) => this.#checkStep(step, replies[at]!));
        continue;
      }
      const steps = Array.from({ length: random.between(1, GROUP_MAX) }, () => this.#choose());
      commands.push(MULTI, ...steps.map((call) => commandOf(key.name, call)), EXEC);
      const end = commands.length - 1;
      checks.push((replies) => this.#checkGroup(key, steps, replies[end]!));
    }
    return {
      commands,
      check: (replies) => {
        for (const check of checks) check(replies);
      },
    };
  }

  /** Reads of all keys that are in use. */
  readAll(): Pipeline {
    const steps = [...this.#keys.values()].map((key): Step => ({ key, call: { kind: "get" } }));
    return {
      commands: steps.map(({ key, call }) => commandOf(key.name, call)),
      check: (replies) => {
        for (const [index, step] of steps.entries()) this.#checkStep(step, replies[index]!);
      },
    };
  }

  #pick(): OwnKey {
    const { id, random, onKey, tag = "" } = this.#options;
    const at = random.below(KEYS);
    let key = this.#keys.get(at);
    if (key === undefined) {
      key = { at, name: `own-${id}-${++this.#generation}${tag}`, state: STRING_MODEL.initial };
      this.#keys.set(at, key);
      onKey(key.name);
    }
    return key;
  }

  #choose(): StringCall {
    const { random, valueBytes } = this.#options;
    const value = `[${++this.#lastValue}]`;
    const kind = random.pick(["get", "get", "append", "append", "set", "setnx", "del"] as const);
    if (kind === "get" || kind === "del") return { kind };
    return { kind, value: kind === "set" ? value.padEnd(random.below(valueBytes), "x") : value };
  }

  #checkStep({ key, call }: Step, reply: Reply): void {
    if (reply.outcome === "unknown" && call.kind !== "get") this.#leave(key);
    if (reply.outcome === "done") this.#take(key, call, reply.value);
  }

  #checkGroup(key: OwnKey, steps: readonly StringCall[], reply: Reply): void {
    if (reply.outcome === "unknown") this.#leave(key);
    if (reply.outcome !== "done") return;
    const { value } = reply;
    if (!Array.isArray(value)) throw new Error(`${key.name}: EXEC without WATCH answers ${value}`);
    for (const [index, call] of steps.entries()) this.#take(key, call, value[index]!);
  }

  #take(key: OwnKey, call: StringCall, value: Reply["value"]): void {
    // It was left, by a command before this one.
    if (this.#keys.get(key.at) !== key) return;
    const result = resultOf(call, value);
    if (this.#options.areReadsStale && STRING_MODEL.isPure(call, result)) return;
    const next = STRING_MODEL.step(key.state, call, result);
    if (next === undefined) {
      const state = STRING_MODEL.describeState(key.state);
      const told = STRING_MODEL.describe(call, result);
      throw new Error(
        `${key.name}, which client ${this.#options.id} alone uses, was ${state}: ${told}`,
      );
    }
    key.state = next;
  }

  #leave(key: OwnKey): void {
    if (this.#keys.get(key.at) === key) this.#keys.delete(key.at);
  }
}
