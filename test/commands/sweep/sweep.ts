/** Sends the large requests of every command: alone, in MULTI after a write, and in a script after a write. */
import { connect } from "node:net";
import {
  COMMANDS,
  type CommandSpec,
  FLAG_NOSCRIPT,
  FLAG_PUBSUB,
} from "../../../src/execution/table/command-table.ts";
import { askAll } from "../../support/dkv-cluster.ts";
import { LIBRARIES } from "../generated/command-forms.ts";
import type { Words } from "../generated/sample-values.ts";
import { casesOf } from "./sweep-cases.ts";
import { type Scale, SweepData } from "./sweep-data.ts";
import { LEFT_OUT } from "./written-cases.ts";

const REPLY_MS_MAX = 300_000;
const KEPT_BYTES = 300;
/** Lua passes no more to a function. */
const SCRIPT_ARGUMENTS_MAX = 7900;
/** The confirmations of more exceed a subscriber's client-output-buffer-limit, as in Redis. */
const CHANNELS_MAX = 600_000;
const SCRIPT = "redis.call('INCR','writes') return redis.pcall(unpack(ARGV))";
const LAST_WORD = "the-end";
const INDEX =
  "FT._CREATEIFNX m1 PREFIX 1 many:hash: SCHEMA m1 TAG m2 NUMERIC m3 TEXT v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2".split(
    " ",
  );

const ROUTES: Readonly<Record<string, (words: Words) => Words[]>> = {
  alone: (words) => [words],
  "in MULTI": (words) => [["MULTI"], ["INCR", "writes"], words, ["EXEC"]],
  "in a script": (words) => [["EVAL", SCRIPT, "0", ...words]],
};

const atMost = (scale: Scale, words: number): Scale => ({
  ...scale,
  arguments: Math.min(scale.arguments, words),
});

const isLeftOut = ({ name }: CommandSpec): boolean =>
  Object.values(LEFT_OUT).some(
    (names) => names.includes(name) || names.includes(name.split("|")[0]!),
  );

/** Commands that delete all data come last. */
export const SWEPT = COMMANDS.filter((spec) => spec.isRunnable && !isLeftOut(spec)).toSorted(
  (a, b) => Number(a.changesAllKeys) - Number(b.changesAllKeys),
);

export interface SweepResult {
  readonly title: string;
  readonly error: string | undefined;
  readonly isClosed: boolean;
  /** The longest of the writer (silence-probe.ts), and where it ended. */
  readonly silence: number;
  readonly place: string;
}

/** As encodeRequest(), without its garbage: the campaign sends gigabytes. */
function encode(words: Words): Buffer {
  const bytes = Buffer.allocUnsafe(words.reduce((sum, { length }) => sum + length + 16, 16));
  let end = bytes.write(`*${words.length}`);
  for (const word of words) {
    end += bytes.write(`\r\n$${word.length}\r\n`, end, "latin1");
    end += bytes.write(word, end, "latin1");
  }
  return bytes.subarray(0, end + bytes.write("\r\n", end));
}

/** Sends requests on a new connection. Replies are dropped as they come, but for their beginning and their end. */
function exchange(port: number, requests: Words[]) {
  const socket = connect(port, "127.0.0.1").setEncoding("latin1");
  let [head, tail] = ["", ""];
  socket.setTimeout(REPLY_MS_MAX, () => socket.destroy());
  for (const words of [...requests, ["PING", LAST_WORD], ["QUIT"]]) socket.write(encode(words));
  socket.on("error", () => undefined);
  socket.on("data", (text: string) => {
    head += text.slice(0, KEPT_BYTES - head.length);
    tail = (tail + text.slice(-KEPT_BYTES)).slice(-KEPT_BYTES);
  });
  return new Promise<Pick<SweepResult, "error" | "isClosed">>((resolve) => {
    socket.on("close", () =>
      resolve({ error: /^-[A-Z].*/m.exec(head)?.[0], isClosed: !tail.includes(LAST_WORD) }),
    );
  });
}

export class Sweep {
  readonly #ports: readonly number[];
  readonly #scale: Scale;
  readonly #data: SweepData;
  #greeting: Words[] = [];

  /** The first port is the writer's, and the last one gets the requests. */
  constructor(ports: readonly number[], scale: Scale) {
    this.#ports = ports;
    this.#scale = scale;
    this.#data = new SweepData(ports[0]!, scale);
  }

  /** From now on commands have key events and invalidations, and a user whose keys are checked. */
  async observe(): Promise<void> {
    await this.#data.ask(
      ["CONFIG", "SET", "notify-keyspace-events", "EAn"],
      ["ACL", "SETUSER", "checked", "on", "nopass", "+@all", "~?*", "&*"],
    );
    const listener = connect(this.#ports.at(-1)!, "127.0.0.1").resume().unref();
    listener.on("error", () => undefined);
    listener.write("HELLO 3\r\nCLIENT TRACKING ON BCAST\r\nPSUBSCRIBE __key*\r\n");
    this.#greeting = [
      ["AUTH", "checked", "any"],
      ["CLIENT", "TRACKING", "ON"],
    ];
  }

  /** Yields a function for each case and route, which sends it. With `third`, only for one route of each case, in turn. */
  *runsOf(spec: CommandSpec, third?: number): Generator<() => Promise<SweepResult>> {
    const scale = atMost(this.#scale, spec.has(FLAG_PUBSUB) ? CHANNELS_MAX : Infinity);
    const inScript = atMost(scale, SCRIPT_ARGUMENTS_MAX);
    const routes = Object.keys(ROUTES).slice(0, spec.has(FLAG_NOSCRIPT) ? -1 : undefined);
    for (const [at, make] of casesOf(spec).entries()) {
      const chosen =
        third === undefined ? routes : [routes[(spec.id + at + third) % routes.length]!];
      for (const route of chosen)
        yield () => this.#run(spec, route, make(route === "in a script" ? inScript : scale));
    }
  }

  async #run(spec: CommandSpec, route: string, words: Words): Promise<SweepResult> {
    const data = this.#data;
    const head = words.slice(0, 12);
    const names = new Set(
      head.flatMap((word) => /^(?:large|other|small|many):\w+/.exec(word) ?? []),
    );
    if (/^(ft\.|keys|scan|flush)/.test(spec.name)) names.add("many:hash");
    if (spec.name.startsWith("ts.") && !spec.hasKeys)
      names.add("many:timeseries").add("large:timeseries");
    for (const name of names) await data.provide(name);
    await data.ask(["DEL", "new"], INDEX);
    if (spec.aclCategories.includes("scripting")) await data.loadScripts();
    const request = (await Promise.all(head.map((word) => this.#resolve(word)))).concat(
      words.slice(head.length),
    );
    // Indexes and the patterns of SORT need the right to all keys.
    const greeting = /^(ft\.|sort)/.test(spec.name) ? [] : this.#greeting;
    await this.#takeSilence();
    const outcome = await exchange(this.#ports.at(-1)!, [...greeting, ...ROUTES[route]!(request)]);
    const silence = await this.#takeSilence();
    if (spec.changesAllKeys) {
      await data.ask(["FLUSHALL"]);
      data.spoil();
    } else if (spec.mayWrite) data.spoil(names);
    const shown = head
      .slice(0, 7)
      .map((word) => (word.length > 60 ? `<${word.length} bytes>` : word));
    return {
      title: `${shown.join(" ")} (${words.length} words, ${route})`,
      ...outcome,
      ...silence,
    };
  }

  async #resolve(word: string): Promise<string> {
    if (word === LIBRARIES) return `${await this.#data.ask(["FUNCTION", "DUMP"])}`;
    if (!word.startsWith("dump:")) return word;
    const key = word.replace("dump", "large");
    await this.#data.provide(key);
    return `${await this.#data.ask(["DUMP", key])}`;
  }

  async #takeSilence(): Promise<Pick<SweepResult, "silence" | "place">> {
    const reply = await askAll(this.#ports[0]!, [["SILENCE"]]);
    const [, silence, place] = /^(\d+) (.*)/.exec(`${reply}`) ?? [];
    if (place === undefined) throw new Error("the writer does not answer");
    return { silence: Number(silence), place };
  }
}
