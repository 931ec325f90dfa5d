/** The hash commands of Redis 7.4 and 8.0 that dkv answers, for added-commands.ts. */

const token = (name: string) => ({ name, type: "pure-token", token: name.toUpperCase() });
const oneOf = <T>(name: string, choices: readonly T[]) => ({
  name,
  type: "oneof",
  flags: ["optional"],
  arguments: choices,
});
const fields = <T>(each: T) => ({
  name: "fields",
  type: "block",
  token: "FIELDS",
  arguments: [
    { name: "numfields", type: "integer" },
    { ...each, flags: ["multiple"] },
  ],
});

const FIELD = { name: "field", type: "string" };
const PAIR = { name: "data", type: "block", arguments: [FIELD, { name: "value", type: "string" }] };
const TIMES = [
  { set: "hexpire", get: "httl", option: "EX", name: "seconds", type: "integer" },
  { set: "hpexpire", get: "hpttl", option: "PX", name: "milliseconds", type: "integer" },
  {
    set: "hexpireat",
    get: "hexpiretime",
    option: "EXAT",
    name: "unix-time-seconds",
    type: "unix-time",
  },
  {
    set: "hpexpireat",
    get: "hpexpiretime",
    option: "PXAT",
    name: "unix-time-milliseconds",
    type: "unix-time",
  },
];

const expiration = (other: string) =>
  oneOf("expiration", [
    ...TIMES.map(({ name, type, option }) => ({ name, type, token: option })),
    token(other),
  ]);

function command<T>(
  name: string,
  arity: number,
  access: string,
  summary: string,
  rest: readonly T[],
) {
  const isRead = access.startsWith("RO");
  const writeFlags = name === "hsetex" ? "write denyoom fast" : "write fast";
  return {
    info: {
      name,
      arity,
      flags: isRead ? "readonly fast" : writeFlags,
      keys: [1, 1, 1] as const,
      acl: isRead ? "read hash fast" : "write hash fast",
      ...(name.endsWith("ttl") && { tips: ["nondeterministic_output"] }),
      keySpecs: [{ flags: access, begin: 1, last: 0, step: 1, limit: 0 }],
    },
    help: [],
    docs: {
      summary,
      since: /^h[gs]et/.test(name) ? "8.0.0" : "7.4.0",
      group: "hash",
      complexity: "O(N) where N is the number of fields that the command names",
      arguments: [{ name: "key", type: "key", key_spec_index: 0 }, ...rest],
    },
  };
}

export const FIELD_EXPIRY_COMMANDS = [
  ...TIMES.map(({ set, name, type }) =>
    command(set, -6, "RW update", `Set when fields of a hash expire, in ${name}`, [
      { name, type },
      oneOf("condition", ["nx", "xx", "gt", "lt"].map(token)),
      fields(FIELD),
    ]),
  ),
  ...TIMES.map(({ get, name }) =>
    command(get, -5, "RO access", `Return when fields of a hash expire, in ${name}`, [
      fields(FIELD),
    ]),
  ),
  command("hpersist", -5, "RW update", "Remove the expiry of fields of a hash", [fields(FIELD)]),
  command("hgetdel", -5, "RW access delete", "Return fields of a hash and delete them", [
    fields(FIELD),
  ]),
  command("hgetex", -5, "RW access update", "Return fields of a hash and change their expiry", [
    expiration("persist"),
    fields(FIELD),
  ]),
  command("hsetex", -6, "RW update", "Set fields of a hash with their expiry", [
    oneOf("condition", ["fnx", "fxx"].map(token)),
    expiration("keepttl"),
    fields(PAIR),
  ]),
];
