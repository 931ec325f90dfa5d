/** The commands that have made format-3.tar.gz. They are a record, and must not change. */

export const LONG_MEMBER = "m".repeat(20_000);
export const NAMES = Array.from({ length: 40 }, (_, index) => `name-${index + 10}`);

/** One element at a time, so that the log has patches. */
const additions = (names: readonly string[]) =>
  names.flatMap((name) => [
    ["HSET", "hash", name, name],
    ["RPUSH", "list", name],
    ["SADD", "set", name],
    ["ZADD", "sorted set", "1", name],
    ["XADD", "stream", `${name.slice(5)}-0`, "name", name],
  ]);

/**
 * The value "filler" pushes the keys before it into a table.
 * @public No test imports this list; it records how the archive was made.
 */
export const FORMAT_3_COMMANDS: readonly (readonly string[])[] = [
  ...additions(NAMES.slice(0, 20)),
  ["ZADD", "long members", "1", `${LONG_MEMBER}a`, "1", `${LONG_MEMBER}b`],
  ["XGROUP", "CREATE", "stream", "workers", "0"],
  ["XGROUP", "CREATECONSUMER", "stream", "workers", "idle"],
  ["XREADGROUP", "GROUP", "workers", "ada", "COUNT", "3", "STREAMS", "stream", ">"],
  ...Array(80).fill(["SET", "filler", "f".repeat(500_000)]),
  ["DEL", "filler"],
  ...additions(NAMES.slice(20)),
  ["XREADGROUP", "GROUP", "workers", "bob", "COUNT", "2", "STREAMS", "stream", ">"],
  ["XACK", "stream", "workers", "10-0"],
  ["XCLAIM", "stream", "workers", "bob", "0", "11-0"],
];
