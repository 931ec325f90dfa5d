/** The string commands of Redis 8 and Valkey 9.0 that dkv answers, for added-commands.ts. */

const KEY = { name: "key", type: "key", key_spec_index: 0 };
const VALUE = { name: "value", type: "string" };

const token = (name: string) => ({ name, type: "pure-token", token: name.toUpperCase() });
const valued = (option: string, name: string, type = "string") => ({ name, type, token: option });
const oneOf = <T>(name: string, choices: readonly T[]) => ({
  name,
  type: "oneof",
  flags: ["optional"],
  arguments: choices,
});

function ofOneKey(name: string, arity: number, access: string) {
  const isRead = access.startsWith("RO");
  return {
    name,
    arity,
    flags: isRead ? "readonly fast" : "write fast",
    keys: [1, 1, 1],
    acl: isRead ? "read string fast" : "write string fast",
    keySpecs: [{ flags: access, begin: 1, last: 0, step: 1, limit: 0 }],
  };
}

const optional = <T>(argument: T) => ({ ...argument, flags: ["optional"] });
const TIMES = [
  valued("EX", "seconds", "integer"),
  valued("PX", "milliseconds", "integer"),
  valued("EXAT", "unix-time-seconds", "unix-time"),
  valued("PXAT", "unix-time-milliseconds", "unix-time"),
];
const BY_LENGTH = { group: "string", complexity: "O(N) where N is the length of the value" };

export const STRING_COMMANDS = [
  {
    info: ofOneKey("delex", -2, "RW delete variable_flags"),
    help: [],
    docs: {
      summary: "Delete a key if its value or the digest of its value meets a condition",
      since: "8.4.0",
      ...BY_LENGTH,
      arguments: [
        KEY,
        oneOf("condition", [
          valued("IFEQ", "ifeq-value"),
          valued("IFNE", "ifne-value"),
          valued("IFDEQ", "ifdeq-digest"),
          valued("IFDNE", "ifdne-digest"),
        ]),
      ],
    },
  },
  {
    info: ofOneKey("delifeq", 3, "RM delete"),
    help: [],
    docs: {
      summary: "Delete a key if it has the given value",
      since: "9.0.0",
      ...BY_LENGTH,
      arguments: [KEY, VALUE],
    },
  },
  {
    info: ofOneKey("digest", 2, "RO access"),
    help: [],
    docs: {
      summary: "Return the XXH3 hash of the value of a key",
      since: "8.4.0",
      ...BY_LENGTH,
      arguments: [KEY],
    },
  },
  {
    info: { ...ofOneKey("increx", -2, "RW access update"), flags: "write denyoom fast" },
    help: [],
    docs: {
      summary: "Add to the number at a key within bounds, and set its expiry",
      since: "8.8.0",
      group: "string",
      complexity: "O(1)",
      arguments: [
        KEY,
        oneOf("increment", [
          valued("BYFLOAT", "float", "double"),
          valued("BYINT", "integer", "integer"),
        ]),
        optional(token("saturate")),
        optional(valued("LBOUND", "lowerbound", "double")),
        optional(valued("UBOUND", "upperbound", "double")),
        oneOf("expiration", [...TIMES, token("persist")]),
        optional(token("enx")),
      ],
    },
  },
  {
    info: {
      name: "msetex",
      arity: -4,
      flags: "write denyoom movablekeys",
      acl: "write string slow",
      tips: ["request_policy:multi_shard", "response_policy:all_succeeded"],
      keySpecs: [{ flags: "OW update", begin: 1, keynum: [0, 1] as const, step: 2 }],
    },
    help: [],
    docs: {
      summary: "Set several keys, with one expiry for all",
      since: "8.4.0",
      group: "string",
      complexity: "O(N) where N is the number of keys",
      arguments: [
        { name: "numkeys", type: "integer" },
        { name: "data", type: "block", flags: ["multiple"], arguments: [KEY, VALUE] },
        oneOf("condition", [token("nx"), token("xx")]),
        oneOf("expiration", [...TIMES, token("keepttl")]),
      ],
    },
  },
];
