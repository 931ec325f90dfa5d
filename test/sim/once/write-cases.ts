/**
 * A request for each write command of the table, which changes data. Most come from the command's grammar, and work on a copy
 * of a sample. Cases of one batch have their own keys, so they can run side by side.
 */
import {
  COMMANDS,
  type CommandSpec,
  FLAG_WRITE,
} from "../../../src/execution/table/command-table.ts";
import { formsOf, LIBRARIES, PAYLOAD } from "../../commands/generated/command-forms.ts";
import {
  copiesOf,
  type SampleValues,
  type Size,
  seriesSetupOf,
  TAG,
  typesOf,
  type Words,
} from "../../commands/generated/sample-values.ts";

export interface WriteCase {
  readonly spec: CommandSpec;
  readonly setup: readonly Words[];
  readonly request: Words;
  /** Reads that show all that the request may change. */
  readonly view: readonly Words[];
}

export const WRITES = COMMANDS.filter(
  (spec) => spec.isRunnable && (spec.mayWrite || spec.has(FLAG_WRITE)),
);

/** The writes without a case, by reason. */
export const EXCEPTIONS: Readonly<Record<string, readonly string[]>> = {
  "acts on another server, which no log records": ["migrate", "replicaof", "slaveof"],
  "is never forwarded": ["feed|open", "feed|mark", "feed|release", "feed|close"],
  "is a request of one node to another": ["ft._write", "cluster|functions"],
};

const INDEX = "ft.create K prefix 1 K schema f tag";
const LIBRARY = "#!lua~name=L\nredis.register_function('L',function()~return~1~end)";

/**
 * For commands whose shortest request changes nothing in a sample, or at random. ">" follows a command that prepares the case.
 * K and O are its keys, L is a name of its own, and ~ is a space.
 */
const WRITTEN: readonly string[] = [
  ...["bitfield K incrby u8 0 1", "delifeq K 12", "getex K ex 100000", "setbit K 1 1"],
  ...["del K > setnx K 1", "del K > msetnx K 1", "expire K 100000 > persist K", "pfadd K new"],
  ...["del K > restore K 0 <payload>", "del K > restore-asking K 0 <payload>"],
  ...["rpush O 2 1 > sort O store K", "hsetnx K new 1", "ltrim K 1 2", "geoadd K 2 2 new"],
  ...["georadius K 1 1 500 km store O", "georadiusbymember K m1 500 km store O"],
  ...["hexpire K 100000", "hpexpire K 100000000", "hgetex K ex 100000"].map(
    (start) => `${start} fields 1 m3`,
  ),
  ...["sadd K new", "srem K m1 m2 m3 > spop K", "zadd K 9 new", "del K > bf.reserve K 0.01 10"],
  ...["xcfgset K idmp-maxsize 5", "xidmprecord K p i 1-0"],
  ...[
    "cf.reserve K 10",
    "cms.initbydim K 9 2",
    "cms.initbyprob K 0.1 0.1",
    "topk.reserve K 2",
    "tdigest.create K",
  ].map((line) => `del K > ${line}`),
  ...["cf.del K m1 > cf.compact K", "cms.merge K 2 K K", "tdigest.merge K 1 K"],
  ...["xclaim K g other 0 1-0", "xautoclaim K g other 0 0", "xgroup createconsumer K g other"],
  ...["json.arrappend K $.list 1", "json.arrinsert K $.list 0 1", "json.arrpop K $.list"],
  ...["json.arrtrim K $.list 1 2", "json.nummultby K $.number 3", "json.numpowby K $.number 3"],
  ...['json.strappend K $.text "x"', "ts.alter K labels new new"],
  ...[INDEX, INDEX.replace("ft.create", "ft._createifnx")],
  ...["ft.alter", "ft._alterifnx"].map((name) => `${INDEX} > ${name} K schema add g tag`),
  ...["ft.dropindex", "ft._dropindexifx"].map((name) => `${INDEX} > ${name} K`),
  ...["aliasadd", "_aliasaddifnx", "aliasupdate"].map((name) => `${INDEX} > ft.${name} O K`),
  ...["aliasdel", "_aliasdelifx"].map((name) => `${INDEX} > ft.aliasadd O K > ft.${name} O`),
  `function load ${LIBRARY}`,
  `function load ${LIBRARY} > function delete L`,
  "function delete sample > function restore <libraries>",
];

/** Returns true if the command would disturb the other cases of a batch. */
export function needsOwnBatch({ changesAllKeys, name }: CommandSpec): boolean {
  return changesAllKeys || name === "function|flush" || name === "function|restore";
}

/** DUMP would show the random order of a set, and times in a form that cannot be masked. */
function viewOf({ name }: CommandSpec, type: string, key: string): Words[] {
  if (name.startsWith("ft."))
    return [
      ["FT.EXPLAIN", key, "@f:{x}"],
      ["FT.EXPLAIN", key, "@g:{x}"],
    ];
  if (name.startsWith("function|"))
    return [
      ["FUNCTION", "LIST", "LIBRARYNAME", libraryOf(key)],
      ["FUNCTION", "LIST", "LIBRARYNAME", "sample"],
    ];
  const contents: Readonly<Record<string, Words[]>> = {
    hash: [
      ["HGETALL", key],
      ["HPEXPIRETIME", key, "FIELDS", "2", "m1", "m3"],
    ],
    set: [["SORT_RO", key, "ALPHA"]],
    stream: [["XINFO", "STREAM", key, "FULL"]],
    timeseries: [
      ["TS.RANGE", key, "-", "+"],
      ["TS.INFO", key],
    ],
  };
  return [...(contents[type] ?? [["DUMP", key]]), ["PEXPIRETIME", key]];
}

const libraryOf = (key: string): string => key.replace(/\W/g, "_");

function specOf([first, second]: Words): CommandSpec {
  return WRITES.find(({ name }) => name === first || name === `${first}|${second}`)!;
}

export class WriteCases {
  readonly #samples: SampleValues;
  #count = 0;

  constructor(samples: SampleValues) {
    this.#samples = samples;
  }

  /** Returns the case of a write command. */
  of(spec: CommandSpec, size: Size = "small"): WriteCase {
    const written = WRITTEN.find((line) => specOf(line.split(" > ").at(-1)!.split(" ")) === spec);
    if (written !== undefined) return this.written(written, size);
    const { words } = formsOf(spec)[0]!;
    return this.#make(spec, size, (key, other) => [this.#samples.textsOf(words, key, other)]);
  }

  /** `line` is as those of WRITTEN. <n bytes> is a value of that length, if written without the space. */
  written(line: string, size: Size = "small"): WriteCase {
    const commands = line.split(" > ").map((command) => command.split(" "));
    return this.#make(specOf(commands.at(-1)!), size, (key, other) =>
      commands.map((words) => words.map((word) => this.#textOf(word, key, other))),
    );
  }

  #textOf(word: string, key: string, other: string): string {
    const bytes = /^<(\d+)bytes>$/.exec(word)?.[1];
    if (bytes !== undefined) return "v".repeat(Number(bytes));
    if (word === PAYLOAD || word === LIBRARIES)
      return this.#samples.textsOf([{ text: word, kind: "value", path: "" }], key, other)[0]!;
    return (
      { K: key, O: other }[word] ?? word.replace(/\bL\b/g, libraryOf(key)).replaceAll("~", " ")
    );
  }

  #make(spec: CommandSpec, size: Size, fill: (key: string, other: string) => Words[]): WriteCase {
    const number = ++this.#count;
    const [key, other] = [`${TAG}k${number}`, `${TAG}o${number}`];
    const type = typesOf(spec)[0]!;
    const commands = fill(key, other);
    const copies = [...copiesOf(type, size, key, other), ...seriesSetupOf(spec, key, other)];
    return {
      spec,
      setup: [...copies, ...commands.slice(0, -1)],
      request: commands.at(-1)!,
      view: [...viewOf(spec, type, key), ...viewOf(spec, type, other)],
    };
  }
}
