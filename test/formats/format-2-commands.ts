/** The commands that have made format-2.tar.gz: every type, small and large. They are a record, and must not change. */

export const FAR_MS = 4_102_444_800_000;
export const LONG_STRING = "long ".repeat(30_000);

/** Ascending. Some lie in records of their own, and have a long common start. */
export const MEMBERS = Array.from({ length: 1200 }, (_, index) =>
  `${index}`.padStart(index % 50 === 0 ? 8192 - (index % 100) * 150 : 5, "m"),
).sort();

export const FIELDS = MEMBERS.map((name, index): [string, string] => [
  name,
  `${index}`.padEnd(index % 400 === 0 ? 40_000 : 8, "v"),
]);

const LIBRARY = "#!lua name=old\nredis.register_function('answer', function() return 42 end)";

/**
 * The value "filler" pushes the keys before it into a table.
 * @public No test imports this list; it records how the archive was made.
 */
export const FORMAT_2_COMMANDS: readonly (readonly string[])[] = [
  ["SET", "string", "hello", "PXAT", `${FAR_MS}`],
  ["SET", "long string", LONG_STRING],
  ["HSET", "small hash", "a", "1"],
  ["RPUSH", "small list", "a", "b"],
  ...FIELDS.flatMap(([name, value], index) => [
    ["HSET", "hash", name, value],
    ["RPUSH", "list", value],
    ["SADD", "set", name],
    ["ZADD", "sorted set", "0", name],
    ["XADD", "stream", `${index + 1}-0`, name, value],
    ...(index === 1150 ? Array(80).fill(["SET", "filler", "f".repeat(500_000)]) : []),
  ]),
  ["DEL", "filler"],
  ["SADD", "small set", "2", "1"],
  ["ZADD", "small sorted set", "1.5", "a"],
  ["HPEXPIREAT", "hash", `${FAR_MS}`, "FIELDS", "1", MEMBERS[0]!],
  ["ZUNIONSTORE", "built by a job", "1", "sorted set"],
  ["GEOADD", "places", "13.4", "52.52", "Berlin"],
  ["PFADD", "visitors", "a", "b", "c"],
  ["XGROUP", "CREATE", "stream", "workers", "0"],
  ["XREADGROUP", "GROUP", "workers", "ada", "COUNT", "2", "STREAMS", "stream", ">"],
  ["FUNCTION", "LOAD", LIBRARY],
  ["SELECT", "3"],
  ["SET", "elsewhere", "three"],
];
