/** Rows for scripts, transactions, messages, and the commands that libraries and monitors send. */
import {
  ANY_COUNT,
  type DataSet,
  type DataSets,
  type DataSize,
  filler,
  row,
  rows,
  spaced,
  times,
} from "../row.ts";

function script({ several }: DataSize): DataSet {
  const calls = (command: string) =>
    `local last for i = 1, ${several} do last = redis.call("${command}", KEYS[1]) end return last`;
  const [write, read] = [calls("INCR"), calls("GET")];
  const sha = (text: string) => Bun.SHA1.hash(text, "hex");
  const library = `#!lua name=bench
    redis.register_function("write", function(KEYS) ${write} end)
    redis.register_function{function_name = "read", flags = {"no-writes"}, callback = function(KEYS) ${read} end}`;
  return {
    title: `${several} calls`,
    once: [`SCRIPT LOAD '${write}'`, `SCRIPT LOAD '${read}'`, `FUNCTION LOAD REPLACE '${library}'`],
    each: ["SET <key> 1"],
    rows: [
      row(`EVAL '${write}' 1 <key>`),
      row(`EVAL_RO '${read}' 1 <key>`),
      ...rows(
        `EVALSHA ${sha(write)}, EVALSHA_RO ${sha(read)}, FCALL write, FCALL_RO read`,
        "1 <key>",
      ),
      row(`SCRIPT LOAD '${write}'`),
      row(`SCRIPT EXISTS ${sha(write)}`),
    ],
  };
}

function transaction({ several }: DataSize): DataSet {
  const queued = times(several, (at) => `INCR <key>:${at}`).join(" ; ");
  return {
    title: `transaction of ${several}`,
    rows: [
      row(`MULTI ; ${queued} ; EXEC`),
      row(`MULTI ; ${queued} ; DISCARD`, { isRead: true }),
      row(`WATCH ${spaced(several, (at) => `<key>:${at}`)} ; UNWATCH`),
    ],
  };
}

/** The benchmark pubsub measures the delivery to subscribers. */
function message({ bytes }: DataSize): DataSet {
  return {
    title: `message of ${bytes} B`,
    rows: [
      row(`ECHO ${filler(bytes)}`),
      ...rows("PUBLISH, SPUBLISH", `<key> ${filler(bytes)}`, {
        ...ANY_COUNT,
        variant: "to no subscriber",
      }),
    ],
  };
}

function server({ name }: DataSize): DataSet | undefined {
  if (name !== "small") return undefined;
  return {
    title: "server",
    rows: [
      ...rows("PING, TIME, ROLE, LASTSAVE, INFO, HELLO 2, SELECT 0, MEMORY STATS", ""),
      ...rows(
        "CLIENT ID, CLIENT INFO, CLIENT LIST, CLIENT SETNAME bench, CLIENT SETINFO LIB-NAME bench",
        "",
      ),
      ...rows(
        "COMMAND, COMMAND COUNT, COMMAND INFO get, COMMAND DOCS get, ACL WHOAMI, ACL LIST",
        "",
      ),
      row("INFO memory", { variant: "memory" }),
      row("AUTH default any"),
      row("CONFIG GET maxclients"),
      row("CONFIG GET *", { variant: "*" }),
      row("CONFIG SET slowlog-max-len 12<at>"),
      ...rows("SLOWLOG LEN, PUBSUB NUMPAT", "", ANY_COUNT),
      row("PUBSUB NUMSUB <key>"),
      ...["", "P", "S"].map((kind) => row(`${kind}SUBSCRIBE <key> ; ${kind}UNSUBSCRIBE <key>`)),
    ],
  };
}

/** INFO estimates how many keys expire. */
function sessions({ name }: DataSize): DataSet | undefined {
  if (name !== "small") return undefined;
  return { title: "keys that expire", each: ["SET <key> <n> EX 9000"], rows: [row("INFO")] };
}

export const SERVER_SETS: DataSets = { script, transaction, message, server, sessions };
