/**
 * Makes valid requests for every command of the table, from the grammar that COMMAND DOCS shows. So a new command is in the
 * generated tests as soon as it has its metadata. They find their keys, fields and groups in sample-values.ts.
 *
 *     the shortest request ─► each option and alternative added ─► each of them twice ─► every two of them together
 */

import docsText from "../../../src/commands/admin/command-docs.txt" with { type: "text" };
import type { CommandSpec } from "../../../src/execution/table/command-table.ts";
import { OWN_COMMANDS } from "../../../src/execution/table/own-commands.ts";

export interface Word {
  readonly text: string;
  /** A token is a fixed word of the grammar. */
  readonly kind: "key" | "token" | "value";
  /** Its argument in the grammar: a path of indexes. */
  readonly path: string;
  /** The name of that argument, for a value. */
  readonly name?: string;
}

export interface Form {
  readonly words: readonly Word[];
  /** The paths of the options that the form is about; none for the shortest request. */
  readonly options: readonly string[];
  readonly isRepeated: boolean;
}

interface Argument {
  readonly name: string;
  readonly type: string;
  readonly token?: string;
  readonly flags?: readonly string[];
  readonly arguments?: readonly Argument[];
}

/** Words that sample-values.ts replaces by those of its server. */
export const FIRST_KEY = "<key>";
export const OTHER_KEY = "<other key>";
export const PAYLOAD = "<payload>";
export const LIBRARIES = "<libraries>";

export const SCRIPT = "return redis.call('APPEND', KEYS[1] or 'k', ARGV[1] or 'x')";
export const READING_SCRIPT = "return redis.call('TYPE', KEYS[1] or 'k')";
export const LIBRARY = `#!lua name=sample
redis.register_function('sample', function(keys) return redis.call('APPEND', keys[1] or 'k', 'x') end)
redis.register_function{function_name='reads', callback=function(keys) return redis.call('TYPE', keys[1] or 'k') end, flags={'no-writes'}}`;

const BY_TYPE: Readonly<Record<string, string>> = {
  integer: "1",
  double: "1",
  pattern: "*",
  string: "m1",
};

/** Valid values. The first name that fits counts: command and argument, family and argument, type and argument, argument. */
const VALUES: Readonly<Record<string, string>> = {
  ...{ count: "3", cursor: "0", "double:max": "400", stop: "400", "integer:end": "400" },
  ...{ seconds: "100000", milliseconds: "100000000", ttl: "0", radius: "500" },
  ...{ "unix-time-seconds": "4000000000", "unix-time-milliseconds": "4000000000000" },
  ...{ "double:timeout": "0.001", numreplicas: "0", numlocal: "0", protover: "3", index2: "0" },
  ...{ "string:min": "[a", "string:max": "[z", "zrange:start": "1", encoding: "u8" },
  ...{ "zrangestore:min": "1", "zrangestore:max": "400", operation: "OR", type: "string" },
  ...{ group: "g", groupname: "g", consumer: "c", consumername: "c", "min-idle-time": "0" },
  ...{ id: "1-0", "stream:start": "-", "stream:end": "+", threshold: "2", "xadd:id": "99999-0" },
  "stream-id": "1-0",
  ...{ "last-id": "99999-0", entries_added: "99999", max_deleted_entry_id: "1-0" },
  ...{ "xread:milliseconds": "1", "xreadgroup:milliseconds": "1", "xreadgroup:id": ">" },
  ...{ "restore-asking:serialized-value": PAYLOAD },
  ...{ member2: "m2", "restore:serialized-value": PAYLOAD, "serialized-value": LIBRARIES },
  ...{ script: SCRIPT, sha1: Bun.SHA1.hash(SCRIPT, "hex"), function: "sample" },
  ...{ "eval_ro:script": READING_SCRIPT, "fcall_ro:function": "reads" },
  ...{ "evalsha_ro:sha1": Bun.SHA1.hash(READING_SCRIPT, "hex") },
  ...{ "function-code": LIBRARY, "library-name": "sample", parameter: "slowlog-max-len" },
  ...{ path: "$.*", json: '"m1"', error_rate: "0.01", "bloom:error": "0.01", item: "new" },
  ...{ "json:index": "0", "bf.loadchunk:iterator": "3" },
  ...{
    "timeseries:timestamp": "99999",
    from_timestamp: "2",
    to_timestamp: "100",
    filter_by_ts: "3",
  },
  ...{ "timeseries:encoding": "UNCOMPRESSED", chunk_size: "128", duplicate_policy: "LAST" },
  ...{ on_duplicate: "SUM", aggregator: "twa", bucket_duration: "10", align: "1" },
  ...{ buckettimestamp: "+", "timeseries:filter": "m1=m1", reduce: "sum" },
  ...{
    fp32: "AAAABBBB",
    "vadd:m": "16",
    "vadd:reduce": "1",
    "vsim:filter": ".n>1",
    "vrange:start": "-",
    "vrange:end": "+",
  },
  ...{
    "cuckoo:capacity": "100",
    "cf.loadchunk:iterator": "3",
    "cf._load:type": "MBbloomCF",
    "cf.del:item": "m1",
  },
  ...{ "cms:error": "0.01", probability: "0.01", decay: "0.9", quantile: "0.5" },
  ...{ low_cut_quantile: "0.1", high_cut_quantile: "0.9" },
  // No connection can be made there.
  ...{ "migrate:host": "127.0.0.1", "migrate:port": "0" },
  ...{ "replicaof:host": "127.0.0.1", "replicaof:port": "0" },
  ...{ "slaveof:host": "127.0.0.1", "slaveof:port": "0" },
  ...{ "config|set:value": "128", "command-name": "get", "xgroup|create:groupname": "new" },
};

const GRAMMARS = new Map<string, readonly Argument[]>();
for (const line of docsText.trimEnd().split("\n")) {
  const space = line.indexOf(" ");
  const docs = JSON.parse(line.slice(space + 1));
  GRAMMARS.set(line.slice(0, space), docs.arguments ?? []);
  for (const [name, sub] of Object.entries<{ arguments?: Argument[] }>(docs.subcommands ?? {}))
    GRAMMARS.set(name, sub.arguments ?? []);
}
for (const { info, docs } of OWN_COMMANDS)
  GRAMMARS.set(info.name, (docs.arguments ?? []) as Argument[]);

const isWithin = (path: string, outer: string): boolean => `${path}.`.startsWith(`${outer}.`);

/** The paths of all arguments that the shortest request lacks, or has only once. */
function optionsOf(list: readonly Argument[], parent = "", isChoice = false): string[] {
  return list.flatMap((argument, index) => {
    const path = `${parent}.${index}`;
    const inner = optionsOf(argument.arguments ?? [], path, argument.type === "oneof");
    const isOption = isChoice || (argument.flags !== undefined && argument.type !== "oneof");
    return isOption ? [path, ...inner] : inner;
  });
}

class FormWriter {
  readonly words: Word[] = [];
  readonly #spec: CommandSpec;
  readonly #options: readonly string[];
  readonly #times: number;

  constructor(spec: CommandSpec, options: readonly string[], times: number) {
    this.#spec = spec;
    this.#options = options;
    this.#times = times;
    for (const text of spec.name.split("|")) this.words.push({ text, kind: "token", path: "" });
    this.#addAll(GRAMMARS.get(spec.name) ?? [], "");
    // dkv's own commands and some of Redis's have no grammar: they get numbers, one more if they take more.
    const takesMore = spec.arity < 0 && !GRAMMARS.get(spec.name)?.length;
    const count = Math.abs(spec.arity) + (takesMore ? 1 : 0);
    while (this.words.length < count) this.words.push({ text: "1", kind: "value", path: "" });
    this.#countLists();
  }

  #addAll(list: readonly Argument[], parent: string): void {
    for (const [index, argument] of list.entries()) {
      const path = `${parent}.${index}`;
      // The keys of scripts are optional, but scripts without keys touch no sample.
      const isNeeded = !argument.flags?.includes("optional") || argument.name === "key";
      if (isNeeded || this.#isChosen(path)) this.#addTimes(argument, path);
    }
  }

  #isChosen(path: string): boolean {
    return this.#options.some((option) => isWithin(option, path));
  }

  #addTimes(argument: Argument, path: string): void {
    const times = this.#options.includes(path) ? this.#times : 1;
    // The token of a list stands once, before all its elements.
    const isList =
      argument.flags?.includes("multiple") && !argument.flags.includes("multiple_token");
    for (let time = 0; time < times; time++) {
      if (argument.token !== undefined && !(isList && time > 0))
        this.words.push({ text: argument.token, kind: "token", path });
      this.#add(argument, path);
    }
  }

  #add({ type, name, arguments: inner = [] }: Argument, path: string): void {
    if (type === "block") this.#addAll(inner, path);
    else if (type === "oneof") {
      const chosen = [...inner.keys()].filter((index) => this.#isChosen(`${path}.${index}`));
      for (const index of chosen.length > 0 ? chosen : [0])
        this.#addTimes(inner[index]!, `${path}.${index}`);
    } else if (type === "key") {
      const isTarget = /^(destination|destkey|dst)$/.test(name);
      const hasSource = this.words.some(({ text }) => text === FIRST_KEY);
      const text = isTarget || hasSource ? OTHER_KEY : FIRST_KEY;
      this.words.push({ text, kind: "key", path });
    } else if (type !== "pure-token") {
      this.words.push({ text: this.#valueOf(type, name), kind: "value", path, name });
    }
  }

  #valueOf(type: string, name: string): string {
    if (/^num(keys|fields|ids)$/.test(name)) return `<${name}>`;
    const owners = [this.#spec.name, ...this.#spec.aclCategories, type];
    const names = [...owners.map((owner) => `${owner}:${name}`), name];
    return names.map((each) => VALUES[each]).find(Boolean) ?? BY_TYPE[type]!;
  }

  /** Fills in the words that say how long the list behind them is. */
  #countLists(): void {
    for (const [at, word] of this.words.entries()) {
      if (!/^<num\w+>$/.test(word.text)) continue;
      const path = this.words[at + 1]!.path;
      const count = this.words.slice(at + 1).filter((each) => each.path === path).length;
      this.words[at] = { ...word, text: `${count}` };
    }
  }
}

/** These have the options of TS.ADD, TS.RANGE or TS.MRANGE, and read them by the same code. To try all again takes minutes. */
const WITH_SHARED_OPTIONS = ["ts.incrby", "ts.decrby", "ts.revrange", "ts.mrevrange"];

/** Returns the forms of a command, each request once. */
export function formsOf(spec: CommandSpec): Form[] {
  const options = WITH_SHARED_OPTIONS.includes(spec.name)
    ? []
    : optionsOf(GRAMMARS.get(spec.name) ?? []);
  const pairs = options.flatMap((one, at) => options.slice(at + 1).map((other) => [one, other]));
  const form = (chosen: readonly string[], isRepeated: boolean): Form => ({
    words: new FormWriter(spec, chosen, isRepeated ? 2 : 1).words,
    options: chosen,
    isRepeated,
  });
  const forms = [
    form([], false),
    ...options.map((option) => form([option], false)),
    ...options.map((option) => form([option], true)),
    ...pairs.map((pair) => form(pair, false)),
  ];
  const texts = forms.map(({ words }) => words.map(({ text }) => text).join("\0"));
  return forms.filter((_, at) => texts.indexOf(texts[at]!) === at);
}

function listsOf(list: readonly Argument[], parent = ""): string[] {
  return list.flatMap(({ flags, arguments: inner = [] }, index) => {
    const path = `${parent}.${index}`;
    return flags?.includes("multiple") ? [path] : listsOf(inner, path);
  });
}

/** Returns a function for each list in the grammar of a command. It makes the request with so many items in that list. */
export function listFormsOf(spec: CommandSpec): ((items: number) => Form)[] {
  return listsOf(GRAMMARS.get(spec.name) ?? []).map((path) => (items) => ({
    words: new FormWriter(spec, [path], items).words,
    options: [path],
    isRepeated: true,
  }));
}

/** Whether the form is there for this word. */
export function isAbout({ options }: Form, { path }: Word): boolean {
  return options.some((option) => isWithin(path, option));
}
