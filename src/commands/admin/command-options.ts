/**
 * The options that dkv takes beyond the grammars of the command table, for COMMAND DOCS. They are written as in HELP:
 *
 *     TOKEN   <text>   <name:type>   [optional]   (grouped)   one|other   item ...   [all of these ...]
 */
import { assert } from "../../base/assert.ts";
import { OWN_COMMANDS } from "../../execution/table/own-commands.ts";

export type DocsArgument = {
  readonly name: string;
  readonly type: string;
  readonly token?: string;
  readonly flags?: readonly string[];
  readonly arguments?: readonly DocsArgument[];
};

/** The keys of `after`, `besides` and `instead` are names of the command's arguments. */
interface FurtherOptions {
  readonly after?: Readonly<Record<string, string>>;
  /** Further alternatives of a choice. */
  readonly besides?: Readonly<Record<string, string>>;
  readonly instead?: Readonly<Record<string, string>>;
}

const list = (token: string, item: string) => `[${token} <count:integer> (${item} ...)]`;
const REFERENCES = "[KEEPREF|DELREF|ACKED]";
const VECTOR = `VECTOR (FLAT|HNSW) <count:integer> TYPE (FLOAT32|FLOAT64|FLOAT16|BFLOAT16) DIM <dimensions:integer>
  DISTANCE_METRIC (L2|IP|COSINE) [M <links:integer>] [EF_CONSTRUCTION <count:integer>] [EF_RUNTIME <count:integer>]
  [EPSILON <epsilon:double>] [INITIAL_CAP <count:integer>] [BLOCK_SIZE <count:integer>]`;
const FIELDS = `(<identifier> [AS <attribute>]
  (TEXT [WEIGHT <weight:double>] [NOSTEM] | TAG [SEPARATOR <separator>] [CASESENSITIVE] | NUMERIC | GEO | ${VECTOR})
  [WITHSUFFIXTRIE] [INDEXEMPTY] [INDEXMISSING] [SORTABLE [UNF]] [NOINDEX] ...)`;
const OF_INDEX = `[ON (HASH|JSON)] ${list("PREFIX", "<prefix>")} [LANGUAGE <language>] [SCORE <score:double>]
  [FILTER <expression>] [SCORE_FIELD <field>]
  ${list("STOPWORDS", "<word>")} [SKIPINITIALSCAN] [MAXTEXTFIELDS] [NOHL] [NOOFFSETS]`;
const OF_QUERY = `[VERBATIM] [SCORER <scorer>] [TIMEOUT <milliseconds:integer>] [LIMIT <offset:integer> <count:integer>]
  ${list("PARAMS", "<name> <value>")} [DIALECT <dialect:integer>] [WITHCOUNT|WITHOUTCOUNT]
  [LANGUAGE <language>] [NOSTOPWORDS] [SLOP <slop:integer>] [INORDER]`;
const OF_SEARCH = `[NOCONTENT] [WITHSCORES] [FILTER <field> <min:double> <max:double> ...] ${list("INKEYS", "<document>")}
  ${list("INFIELDS", "<field>")} ${list("RETURN", "<identifier> [AS <name>]")} [SORTBY <field> [ASC|DESC]]
  [GEOFILTER <field> <longitude:double> <latitude:double> <radius:double> (M|KM|MI|FT) ...]
  [SUMMARIZE ${list("FIELDS", "<field>")} [FRAGS <count:integer>] [LEN <words:integer>] [SEPARATOR <separator>]]
  [HIGHLIGHT ${list("FIELDS", "<field>")} [TAGS <open> <close>]]`;
const OF_AGGREGATE = `[ADDSCORES] [LOAD (* | <count:integer> (<identifier> [AS <name>] ...))]
  [GROUPBY <count:integer> [<property> ...] [REDUCE <function> <count:integer> [<argument> ...] [AS <name>] ...] ...]
  [SORTBY <count:integer> (<property> [ASC|DESC] ...) [MAX <count:integer>]] [APPLY <expression> AS <name> ...] [FILTER <expression> ...]
  [WITHCURSOR [COUNT <count:integer>] [MAXIDLE <milliseconds:integer>]]`;

const ROWS: readonly (readonly [commands: string, FurtherOptions])[] = [
  ["set", { besides: { condition: "IFEQ <old> | IFNE <old> | IFDEQ <digest> | IFDNE <digest>" } }],
  ["bitop", { instead: { operation: "AND|OR|XOR|NOT|DIFF|DIFF1|ANDOR|ONE" } }],
  ["hscan", { after: { count: "[NOVALUES]" } }],
  ["hsetex", { after: { key: "[NX|XX]" } }],
  ["zscan", { after: { count: "[NOSCORES]" } }],
  ["zrank zrevrank", { after: { member: "[WITHSCORE]" } }],
  ["zinter zinterstore zunion zunionstore", { besides: { aggregate: "COUNT" } }],
  [
    "geosearch geosearchstore",
    { besides: { by: "BYPOLYGON <count:integer> (<longitude:double> <latitude:double> ...)" } },
  ],
  ["xadd", { after: { nomkstream: REFERENCES } }],
  ["xtrim", { after: { trim: REFERENCES } }],
  ["xreadgroup", { after: { milliseconds: "[CLAIM <min-idle-time:integer>]" } }],
  ["client|kill", { besides: { filter: "MAXAGE <seconds:integer>" } }],
  ["cluster|failover", { instead: { options: "[FORCE | TAKEOVER [WITHOUT (<node-id> ...)]]" } }],
  ["json.get", { after: { space: "[NOESCAPE] [FORMAT STRING]" } }],
  ["ft.create ft._createifnx", { instead: { option: OF_INDEX, field: FIELDS } }],
  ["ft.alter ft._alterifnx", { after: { index: "[SKIPINITIALSCAN]" }, instead: { field: FIELDS } }],
  ["ft.search ft.explain ft.explaincli", { instead: { option: `${OF_SEARCH} ${OF_QUERY}` } }],
  ["ft.aggregate", { instead: { option: `${OF_AGGREGATE} ${OF_QUERY}` } }],
];

const FURTHER_OPTIONS = new Map(
  ROWS.flatMap(([commands, options]) => commands.split(" ").map((name) => [name, options])),
);
const REDIS8_OPTIONS = new Map(FURTHER_OPTIONS).set("xadd", {
  after: { nomkstream: `${REFERENCES} [IDMPAUTO <pid> | IDMP (<pid> <iid>)]` },
});

function flagged(argument: DocsArgument, flag: "optional" | "multiple"): DocsArgument {
  const ofToken = flag === "multiple" && argument.token !== undefined ? ["multiple_token"] : [];
  return { ...argument, flags: [...(argument.flags ?? []), flag, ...ofToken] };
}

/** Returns a sequence as one argument. A token before a single value belongs to that value. */
function joined(items: readonly DocsArgument[]): DocsArgument {
  const [first, second] = items;
  assert(first !== undefined, "a grammar has an empty group");
  if (second === undefined) return first;
  const isValue = second.token === undefined && second.flags === undefined;
  if (items.length === 2 && first.type === "pure-token" && first.flags === undefined && isValue)
    return { ...second, token: first.token! };
  return { name: first.name, type: "block", arguments: items };
}

function takeItem(word: string, words: string[]): DocsArgument {
  if (word === "(") return joined(takeGroup(words, ")"));
  if (word === "[") return flagged(joined(takeGroup(words, "]")), "optional");
  if (!word.startsWith("<")) return { name: word.toLowerCase(), type: "pure-token", token: word };
  const [name = "", type = "string"] = word.slice(1, -1).split(":");
  return { name, type };
}

/** Removes the words up to `end`. Returns a sequence, or one choice. */
function takeGroup(words: string[], end?: string): DocsArgument[] {
  const choices: DocsArgument[][] = [[]];
  for (let word = words.shift(); word !== end; word = words.shift()) {
    assert(word !== undefined, "a grammar has an open bracket");
    const items = choices.at(-1)!;
    if (word === "|") choices.push([]);
    else if (word !== "...") items.push(takeItem(word, words));
    else items.push(flagged(joined(items.splice(words[0] === end ? 0 : -1)), "multiple"));
  }
  if (choices.length === 1) return choices[0]!;
  const alternatives = choices.map(joined);
  return [
    {
      name: alternatives.map(({ name }) => name).join("_"),
      type: "oneof",
      arguments: alternatives,
    },
  ];
}

function parse(grammar = ""): DocsArgument[] {
  return takeGroup(grammar.match(/[[\]()|]|[^[\]()|\s]+/g) ?? []);
}

/** Returns all arguments of a command. Those of dkv's own subcommands come from their line of HELP. */
export function allArguments(
  command: string,
  known: readonly DocsArgument[] | undefined,
  isRedis8 = false,
): DocsArgument[] {
  if (known === undefined) {
    const own = OWN_COMMANDS.find(({ info }) => info.name === command && command.includes("|"));
    return parse(own?.help[0]?.replace(/^\S+/, ""));
  }
  const options = isRedis8 ? REDIS8_OPTIONS : FURTHER_OPTIONS;
  const { after = {}, besides = {}, instead = {} } = options.get(command) ?? {};
  for (const name of Object.keys({ ...after, ...besides, ...instead }))
    assert(
      known.some((each) => each.name === name),
      `${command} has no argument ${name}`,
    );
  return known.flatMap((argument) => {
    const { name } = argument;
    if (name in instead) return parse(instead[name]);
    if (!(name in besides)) return [argument, ...parse(after[name])];
    const others = besides[name]!.split("|").map((each) => joined(parse(each)));
    return { ...argument, arguments: [...argument.arguments!, ...others] };
  });
}
