/** Sends the extreme requests of every command to a server, by one route, and checks the server after each command. */
import { expect } from "bun:test";
import { readFileSync } from "node:fs";
import {
  COMMANDS,
  type CommandSpec,
  FLAG_PUBSUB,
} from "../../../src/execution/table/command-table.ts";
import { askAll, until } from "../../support/dkv-cluster.ts";
import {
  askEach,
  encodeRequest,
  RawConnection,
  type ReplyValue,
} from "../../support/raw-connection.ts";
import { FIRST_KEY, OTHER_KEY, type Word } from "./command-forms.ts";
import { extremeRequestsOf } from "./extreme-requests.ts";
import {
  copiesOf,
  isError,
  SampleValues,
  type Size,
  seriesSetupOf,
  TAG,
  typesOf,
  type Words,
} from "./sample-values.ts";

/** Wraps a request. The last of the results gets the request's reply. */
export type Route = (words: Words) => Words[];

export const ROUTES: Readonly<Record<string, Route>> = {
  alone: (words) => [words],
  "in MULTI": (words) => [["MULTI"], words, ["EXEC"]],
  "in a script": (words) => [["EVAL", "return redis.pcall(unpack(ARGV))", "0", ...words]],
};

/** Values of thousands of elements take minutes. */
const SIZES: Size[] =
  process.env["DKV_EXTREME_LARGE"] === "1" ? ["small", "large"] : ["small", "paged"];
const PIPELINE_REQUESTS = 50;
/** The block cache fills the budget, and gives way only after garbage has come. So a moment above it is allowed. */
const PEAK_SHARE_MAX = 1.25;
const [KEY, OTHER] = [`${TAG}a`, `${TAG}b`];

export interface Target {
  /** The port that gets the requests, and the ports of all nodes, the writer first. */
  readonly port: number;
  readonly ports: readonly number[];
  /** The end of the servers' logs. */
  log(): string;
}

/** These would connect to whatever host their arguments name. Their own tests have their extreme arguments. */
const CONNECTING = ["migrate", "replicaof", "slaveof"];
const SPECS = COMMANDS.filter(
  (spec) => spec.isRunnable && spec.name !== "shutdown" && !CONNECTING.includes(spec.name),
);
/** These refuse a key that exists. */
const CREATES_SKETCH = /^(cf|cms|topk|tdigest)\.(reserve|initby|create)/;
const findsKeysByLabels = (spec: CommandSpec): boolean =>
  spec.aclCategories.includes("timeseries") && !spec.trustsNodes;
const isOnKeys = (spec: CommandSpec): boolean =>
  spec.hasKeys ? !spec.has(FLAG_PUBSUB) : findsKeysByLabels(spec);

const shown = (words: Words): string =>
  words.map((word) => (word.length > 50 ? `<${word.length} bytes>` : `"${word}"`)).join(" ");

export class ExtremeRun {
  /** The commands with keys of which no request has succeeded. */
  readonly neverRight: string[] = [];
  requests = 0;
  readonly #route: Route;
  readonly #target: () => Target;
  #samples!: SampleValues;

  constructor(route: Route, target: () => Target) {
    this.#route = route;
    this.#target = target;
  }

  async runCommandsOnKeys(): Promise<void> {
    this.#samples = await SampleValues.write(this.#target().ports[0]!, SIZES);
    for (const spec of SPECS.filter(isOnKeys)) await this.#runOnSamples(spec);
  }

  /** These delete the samples and change roles. REQUIRES: runCommandsOnKeys() has run. */
  async runOtherCommands(): Promise<void> {
    for (const spec of SPECS.filter((each) => !isOnKeys(each))) await this.#runApart(spec);
  }

  async #runOnSamples(spec: CommandSpec): Promise<void> {
    const connection = await RawConnection.open(this.#target().port);
    const requests = extremeRequestsOf(spec);
    // A command that only reads KEY needs no new copy of it.
    const keepsSource =
      spec.keySpecs.length > 1 && spec.keySpecs.some(({ flags }) => flags.includes("RO"));
    let isRight = false;
    for (const type of typesOf(spec)) {
      const refused = new Set<readonly Word[]>();
      for (const size of SIZES) {
        await askEach(connection, copiesOf(type, size, KEY, OTHER));
        const copiesFor = (words: readonly Word[]): Words[] => {
          const has = (key: string) => words.some(({ text }) => text === key);
          if (!spec.mayWrite || !(has(FIRST_KEY) || has(OTHER_KEY))) return [];
          return [
            ...copiesOf(type, size, KEY, has(OTHER_KEY) ? OTHER : undefined).slice(
              keepsSource ? 1 : 0,
            ),
            ...seriesSetupOf(spec, KEY, OTHER),
            ...(CREATES_SKETCH.test(spec.name) ? [["DEL", KEY]] : []),
          ];
        };
        for (let at = 0; at < requests.length; at += PIPELINE_REQUESTS) {
          const some = requests.slice(at, at + PIPELINE_REQUESTS);
          await this.#askSparingly(connection, some, copiesFor, refused);
          isRight ||= some.some((words) => !refused.has(words));
        }
      }
    }
    connection.close();
    if (!isRight) this.neverRight.push(spec.name);
    await this.#expectHealthy(spec);
  }

  /**
   * Leaves out the copies after a request that was `refused` on the last size, and updates that set. If such a request succeeds
   * now, all are sent again with their copies. So each request meets an unchanged sample.
   */
  async #askSparingly(
    connection: RawConnection,
    requests: readonly (readonly Word[])[],
    copiesFor: (words: readonly Word[]) => Words[],
    refused: Set<readonly Word[]>,
  ): Promise<void> {
    const all = requests.map(copiesFor);
    const needed = all.map((copies, at) =>
      refused.has(requests[at - 1]!) && Bun.deepEquals(copies, all[at - 1]) ? [] : copies,
    );
    let replies = await this.#ask(connection, requests, needed);
    if (needed.some((copies, at) => copies !== all[at] && !isError(replies[at - 1])))
      replies = await this.#ask(connection, requests, all);
    for (const [at, words] of requests.entries())
      if (isError(replies[at])) refused.add(words);
      else refused.delete(words);
    this.requests += requests.length;
  }

  async #ask(
    connection: RawConnection,
    requests: readonly (readonly Word[])[],
    copies: readonly Words[][],
  ): Promise<ReplyValue[]> {
    const texts = requests.map((words) => this.#samples.textsOf(words, KEY, OTHER));
    const groups = requests.map((_, at) => [...copies[at]!, ...this.#route(texts[at]!)]);
    connection.send(Buffer.concat(groups.flat().map(encodeRequest)));
    const replies: ReplyValue[] = [];
    for (const [at, group] of groups.entries())
      for (const _ of group) replies[at] = await this.#nextReply(connection, texts.slice(at));
    return replies;
  }

  /** Only the beginning of a reply is decoded: whether it, or its first element, is an error. */
  async #nextReply(connection: RawConnection, unanswered: readonly Words[]): Promise<ReplyValue> {
    const reply = await connection.reply().catch(() => undefined);
    if (reply === undefined) this.#fail(`no reply to one of\n${unanswered.map(shown).join("\n")}`);
    return Buffer.from(reply.subarray(0, 40))
      .toString("latin1")
      .replace(/^\*1\r\n/, "");
  }

  /** Each request has a connection of its own, since it may change or end that. */
  async #runApart(spec: CommandSpec): Promise<void> {
    for (const words of extremeRequestsOf(spec)) {
      const texts = this.#samples.textsOf(words, KEY, OTHER);
      const connection = await RawConnection.open(this.#target().port);
      const all = [...this.#route(texts), ["CLIENT", "UNPAUSE"], ["QUIT"]];
      connection.send(Buffer.concat(all.map(encodeRequest)));
      if (!(await connection.closes(30_000))) this.#fail(`no end after ${shown(texts)}`);
      this.requests++;
    }
    await this.#expectHealthy(spec);
  }

  async #expectHealthy({ name }: CommandSpec): Promise<void> {
    for (const port of this.#target().ports) {
      const fields = async () => {
        const [info] = await askAll(port, [["INFO", "server", "memory", "dkv"]]);
        if (typeof info !== "string") this.#fail(`no answer after ${name}`);
        return (field: string) => Number(new RegExp(`^${field}:(.*)\r`, "m").exec(info)![1]);
      };
      const field = await fields();
      const budget = field("memory_budget");
      const status = readFileSync(`/proc/${field("process_id")}/status`, "utf8");
      const peak = 1024 * Number(/^VmHWM:\s*(\d+)/m.exec(status)![1]);
      expect(peak, `the peak after ${name}`).toBeLessThan(PEAK_SHARE_MAX * budget);
      expect(field("memory_clients"), `after ${name}`).toBeLessThan(budget / 16);
      const isWithin = async () => (await fields())("used_memory_rss") < budget;
      await until(`memory is within its budget after ${name}`, isWithin);
    }
  }

  #fail(what: string): never {
    throw new Error(`${what}\n${this.#target().log()}`);
  }
}
