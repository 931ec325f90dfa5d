/** An error at the n-th call of the store, for every command that uses it: all is as without the command, also after a kill. */
import { afterEach, expect, test } from "bun:test";
import { COMMANDS, type CommandSpec } from "../../../src/execution/table/command-table.ts";
import { askAll } from "../../support/dkv-cluster.ts";
import { DKV } from "../../support/dkv-program.ts";
import { FailingServer, INTERNAL_ERROR } from "../../support/failing-server.ts";
import { askEach, RawConnection, type ReplyValue } from "../../support/raw-connection.ts";
import { runProgram } from "../../support/tool.ts";
import { formsOf, OTHER_KEY, type Word } from "./command-forms.ts";
import { ROUTES, type Route } from "./extreme-run.ts";
import {
  copiesOf,
  SampleValues,
  type Size,
  seriesSetupOf,
  TAG,
  typesOf,
  type Words,
} from "./sample-values.ts";

const TIME_MS = 1_200_000;
const LOG_CHARACTERS = 3000;
/** Every call up to this one fails once, and ever fewer of the later ones. */
const EVERY_CALL_MAX = 24;
/** Large values and new Lua engines take long. They get the same calls only with DKV_EVERY_CALL=1. */
const SLOW_CALL_MAX = process.env["DKV_EVERY_CALL"] === "1" ? EVERY_CALL_MAX : 4;
/** MIGRATE needs a target. */
const SPECS = COMMANDS.filter(
  (spec) => spec.isRunnable && (spec.hasKeys || spec.effect !== "none"),
).filter(
  ({ name, aclCategories }) =>
    name !== "watch" && name !== "migrate" && !aclCategories.includes("pubsub"),
);

let server: FailingServer;
afterEach(() => server.stop());

/** The requests that show all that a key holds. XINFO would show idle times. */
const viewOf = (key: string): Words[] => [
  ["DUMP", key],
  ["PEXPIRETIME", key],
  ["HPEXPIRETIME", key, "FIELDS", "2", "m1", "m2"],
];
const GLOBAL_VIEW = [
  ["DBSIZE"],
  ["FUNCTION", "DUMP"],
  ["SELECT", "1"],
  ["DBSIZE"],
  ["SELECT", "0"],
];

interface Trial {
  readonly spec: CommandSpec;
  readonly words: readonly Word[];
  readonly type: string;
  readonly size: Size;
}

class FailingRun {
  failures = 0;
  everyCallMax = EVERY_CALL_MAX;
  /** Keys on which the last command has failed, and what they held before it. */
  readonly kept: { keys: string[]; view: ReplyValue[] }[] = [];
  readonly #connection: RawConnection;
  readonly #samples: SampleValues;
  readonly #route: Route;
  #trials = 0;

  constructor(connection: RawConnection, samples: SampleValues, route: Route) {
    this.#connection = connection;
    this.#samples = samples;
    this.#route = route;
  }

  /**
   * Lets ever later calls fail, until the command has no more. Two pairs of keys take turns, so one is left on which it has
   * only failed. Every other time they are written in the command's own frame, where pages are changed in place.
   */
  async try({ spec, words, type, size }: Trial): Promise<void> {
    const name = `${TAG}${this.#trials++}`;
    const pairs = [0, 1].map((pair) => [`${name}:a${pair}`, `${name}:b${pair}`]);
    // Each value is copied and dumped many times, so the other key has one only if the command can reach it.
    const hasOther = !spec.hasKeys || words.some(({ text }) => text === OTHER_KEY);
    const copies = pairs.map(([key, other]) => [
      ...copiesOf(type, size, key!, hasOther ? other : undefined),
      ...seriesSetupOf(spec, key!, other!),
    ]);
    const views = pairs.map((keys) => [...keys.flatMap(viewOf), ...GLOBAL_VIEW]);
    const start = `the requests before ${spec.name} on a ${size} ${type}`;
    await this.#ask(copies.flat(), start);
    const first = await this.#ask(views[0]!, start);
    // The payload of a series has the names of keys.
    const before = [first, type === "timeseries" ? await this.#ask(views[1]!, start) : first];
    for (let attempt = 0, call = 1; ; attempt++) {
      const pair = attempt % 2;
      const [key, other] = pairs[pair]!;
      const texts = this.#samples.textsOf(words, key!, other!);
      const requests = [
        ...(attempt % 4 < 2 ? copies[pair]! : []),
        ["ECHO", `fail:${call}:${(attempt + this.#trials) % 3 === 0 ? "before" : "after"}`],
        ...this.#route(texts),
        ["ECHO", "end"],
      ];
      const where = `${texts.join(" ").slice(0, 200)} on a ${size} ${type}, at call ${call}`;
      const replies = await this.#ask([...requests, ...views[pair]!], where);
      expect(replies[requests.length - 1], where).toBe("end");
      if (replies[requests.length - 2] !== INTERNAL_ERROR) {
        await this.#ask([["DEL", key!, other!]], `DEL after ${where}`);
        if (spec.mayWrite && attempt > 0)
          this.kept.push({
            keys: pairs[1 - pair]!,
            view: before[1 - pair]!.slice(0, -GLOBAL_VIEW.length),
          });
        return;
      }
      this.failures++;
      expect(replies.slice(requests.length), where).toEqual(before[pair]!);
      call += call < this.everyCallMax ? 1 : Math.ceil((12 * call) / this.everyCallMax);
    }
  }

  /** Throws with the server's state if a reply does not come. */
  async #ask(requests: readonly Words[], what: string): Promise<ReplyValue[]> {
    try {
      return await askEach(this.#connection, requests);
    } catch (cause) {
      const state = await askAll(server.process.port, [
        ["CLIENT", "LIST"],
        ["INFO", "dkv"],
      ]);
      const log = server.process.output.slice(-LOG_CHARACTERS);
      throw new Error(`no reply to ${what}\n${state.join("\n")}\n${log}`, { cause });
    }
  }
}

function trialsOf(spec: CommandSpec, sizes: readonly Size[], optionsMax: number): Trial[] {
  const forms = formsOf(spec).filter(({ options }) => options.length <= optionsMax);
  const types = spec.hasKeys ? typesOf(spec) : ["hash"];
  return forms.flatMap(({ words }) =>
    types.flatMap((type) => sizes.map((size) => ({ spec, words, type, size }))),
  );
}

test.each([
  ["alone", ["small", "paged"], 1],
  ["alone", ["large"], 0],
  ["in MULTI", ["paged"], 0],
  ["in a script", ["paged"], 0],
] as const)(
  "a command that fails at any call of the store leaves nothing: %s, on %j values",
  async (route, sizes, optionsMax) => {
    server = await new FailingServer().start();
    const connection = await RawConnection.open(server.process.port);
    const write = () => SampleValues.write(server.process.port, sizes);
    const run = new FailingRun(connection, await write(), ROUTES[route]!);
    if (route === "in a script" || sizes[0] === "large") run.everyCallMax = SLOW_CALL_MAX;
    // Commands without keys come first, since some delete everything.
    for (const spec of SPECS.filter(({ hasKeys }) => !hasKeys))
      for (const trial of trialsOf(spec, sizes.slice(0, 1), 0)) {
        await run.try(trial);
        await write();
      }
    run.kept.length = 0;
    for (const spec of SPECS.filter(({ hasKeys }) => hasKeys))
      for (const trial of trialsOf(spec, sizes, optionsMax)) await run.try(trial);
    expect(run.failures).toBeGreaterThan(500);
    const [info, ...counts] = await askEach(connection, [["INFO", "all"], ...GLOBAL_VIEW]);
    expect(info).toContain("memory_large_values:0\r\n");
    expect(Number(/internal_errors:(\d+)/.exec(`${info}`)![1])).toBeGreaterThanOrEqual(
      run.failures,
    );

    await server.process.kill();
    const check = [...DKV, "check", server.directory];
    const { status, stdout } = await runProgram(check, { timeoutMs: TIME_MS });
    expect(status, stdout).toBe(0);
    await server.start();
    const again = await RawConnection.open(server.process.port);
    expect(await askEach(again, GLOBAL_VIEW)).toEqual(counts);
    for (const { keys, view } of run.kept)
      expect(await askEach(again, keys.flatMap(viewOf)), keys[0]).toEqual(view);
    for (const each of [connection, again]) each.close();
  },
  TIME_MS,
);
