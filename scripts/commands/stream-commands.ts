/** The stream commands of Redis 8.2 to 8.8 that dkv answers, for added-commands.ts. */

const token = (name: string) => ({ name, type: "pure-token", token: name.toUpperCase() });
const optional = <T>(argument: T) => ({ ...argument, flags: ["optional"] });
const text = (name: string) => ({ name, type: "string" });
const number = (name: string, word: string) => optional({ name, type: "integer", token: word });
const oneOf = (name: string, words: readonly string[]) => ({
  name,
  type: "oneof",
  arguments: words.map(token),
});

const CONDITION = optional(oneOf("condition", ["keepref", "delref", "acked"]));
const IDS = {
  name: "ids",
  type: "block",
  token: "IDS",
  arguments: [
    { name: "numids", type: "integer" },
    { ...text("id"), flags: ["multiple"] },
  ],
};

const COMMANDS = [
  {
    name: "xdelex",
    arity: -5,
    access: "RW delete",
    since: "8.2.0",
    summary: "Delete entries of a stream, with a rule for the groups that refer to them",
    rest: [CONDITION, IDS],
  },
  {
    name: "xackdel",
    arity: -6,
    access: "RW update delete",
    since: "8.2.0",
    summary: "Acknowledge entries in a consumer group and delete them from the stream",
    rest: [text("group"), CONDITION, IDS],
  },
  {
    name: "xnack",
    arity: -7,
    access: "RW update",
    since: "8.8.0",
    summary: "Release pending entries from their consumer, so that another can claim them at once",
    rest: [
      text("group"),
      oneOf("mode", ["silent", "fail", "fatal"]),
      IDS,
      number("count", "RETRYCOUNT"),
      optional(token("force")),
    ],
  },
  {
    name: "xcfgset",
    arity: -2,
    access: "RW update",
    since: "8.6.0",
    summary: "Configure idempotent producers",
    rest: [number("idmp-duration", "IDMP-DURATION"), number("idmp-maxsize", "IDMP-MAXSIZE")],
  },
  {
    name: "xidmprecord",
    arity: 5,
    access: "RW update",
    since: "8.6.2",
    summary: "Record a producer's ID of an entry",
    rest: [text("pid"), text("iid"), text("stream-id")],
  },
];

export const STREAM_COMMANDS = COMMANDS.map(({ name, arity, access, since, summary, rest }) => ({
  info: {
    name,
    arity,
    flags: name === "xidmprecord" ? "write denyoom fast" : "write fast",
    keys: [1, 1, 1] as const,
    acl: "write stream fast",
    keySpecs: [{ flags: access, begin: 1, last: 0, step: 1, limit: 0 }],
  },
  help: [],
  docs: {
    summary,
    since,
    group: "stream",
    complexity: since.startsWith("8.6") ? "O(1)" : "O(log N) for each ID",
    arguments: [{ name: "key", type: "key", key_spec_index: 0 }, ...rest],
  },
}));
