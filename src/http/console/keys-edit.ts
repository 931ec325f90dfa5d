/**
 * The route `keys-edit`: writes to a key if it still has what the page has shown. Checks and writes are one script, so no other
 * client comes between them, however busy the key is.
 *
 * The user needs no right for scripts or transactions. This route checks the user's rights for each command, and the script then
 * runs as the system user. So only the commands of the two tables are accepted: each has one key, as its first argument.
 */
import { z } from "zod";
import { secretBytes } from "../../base/secret-bytes.ts";
import { denialText } from "../../execution/access/denials.ts";
import { unknownCommand } from "../../execution/error-text.ts";
import { commandOf } from "../../execution/table/command-table.ts";
import { bytes } from "./base-routes.ts";
import { bodyOf, type ConsoleCall } from "./call.ts";
import { requestOf } from "./command-runner.ts";
import type { EditAnswer, EditCheck } from "./keys-answers.ts";

const STEPS_MAX = 8;
/** The reads, each with the command by which the page shows the same. The right for either is enough. */
const READS: Readonly<Record<string, string>> = {
  TYPE: "TYPE",
  HGET: "HSCAN",
  HEXISTS: "HSCAN",
  HSTRLEN: "HSCAN",
  LINDEX: "LRANGE",
  SISMEMBER: "SSCAN",
  ZSCORE: "ZRANGE",
};
/** HSET keeps the expiry of its one field. LREM takes an index. */
const WRITES = "HSET HDEL LSET LREM LPUSH RPUSH SADD SREM ZADD ZREM XADD PEXPIRE".split(" ");

/** ARGV: a marker that no list has; the checks, each as length (-1: nil), start and command; the writes. Lists begin with their count. */
const SCRIPT = `-- An edit in dkv's console
local key, marker, at = KEYS[1], ARGV[1], 1
local function take() at = at + 1 return ARGV[at] end
local function words()
  local all = {}
  for i = 1, tonumber(take()) do all[i] = take() end
  return all
end
local function run(name, ...) return redis.pcall(name, key, ...) end
local function failed(reply) return type(reply) == 'table' and reply.err end
local function write(name, first, ...)
  if name == 'HSET' then return run('HSETEX', 'KEEPTTL', 'FIELDS', 1, first, ...) end
  if name ~= 'LREM' then return run(name, first, ...) end
  local old = run('LINDEX', first)
  local reply = run('LSET', first, marker)
  if failed(reply) then return reply end
  reply = run('LREM', tonumber(first) * 2 < run('LLEN') and 1 or -1, marker)
  if failed(reply) then run('LSET', first, old) end
  return reply
end
for check = 1, tonumber(take()) do
  local length, start = tonumber(take()), take()
  local reply = run(unpack(words()))
  if failed(reply) then return reply end
  if type(reply) == 'table' then reply = reply.ok end
  reply = reply and tostring(reply)
  if (reply and #reply or -1) ~= length or (reply and reply:sub(1, #start) ~= start) then return check end
end
for _ = 1, tonumber(take()) do
  local reply = write(unpack(words()))
  if failed(reply) then return reply end
end
return 0`;

const commandAmong = (names: readonly string[]) =>
  z
    .array(bytes)
    .max(STEPS_MAX)
    .refine(([name]) => names.includes(name!), `the commands are ${names.join(", ")}`);
const check = z.object({
  read: commandAmong(Object.keys(READS)),
  expected: z.union([bytes, z.object({ cut: bytes, length: z.int().min(0) }), z.null()]),
});
const edit = z.object({
  database: z.int().min(0),
  key: bytes,
  checks: z.array(check).max(STEPS_MAX),
  writes: z.array(commandAmong(WRITES).min(2)).min(1).max(STEPS_MAX),
});

/** Returns the error that the user would get for the command; undefined if it would run. */
function refusalOf({ context, user }: ConsoleCall, words: readonly string[]): string | undefined {
  const given = requestOf(words);
  const request = context.commandNames.restore(given);
  const spec = request && commandOf(request);
  if (spec === undefined) return unknownCommand({ request: given });
  const denial = user.denialOf(spec, request!);
  return denial && denialText("client", spec, denial);
}

const counted = (words: readonly string[]) => [`${words.length}`, ...words];

function wordsOf({ read, expected }: EditCheck): string[] {
  const start = typeof expected === "string" ? expected : (expected?.cut ?? "");
  return [`${expected?.length ?? -1}`, start, ...counted(read)];
}

export async function editKey(call: ConsoleCall): Promise<EditAnswer> {
  const { database, key, checks, writes } = bodyOf(call, edit);
  const refusal = (name: string) => refusalOf(call, [name, key]);
  const error = [
    database === 0 ? undefined : refusalOf(call, ["SELECT", `${database}`]),
    ...writes.map(([name]) => refusal(name!)),
    ...checks.map(({ read: [name] }) => refusal(READS[name!]!) && refusal(name!)),
  ].find((each) => each !== undefined);
  if (error !== undefined) return { error };
  const script = [
    ...["EVAL", SCRIPT, "1", key, `deleted:${secretBytes(16).toString("hex")}`],
    ...[`${checks.length}`, ...checks.flatMap(wordsOf)],
    ...[`${writes.length}`, ...writes.flatMap(counted)],
  ];
  return (await call.runAsSystem([script], { database }))[0]!;
}
