/**
 * Writes to a key if it still has what the page has shown. Checks and writes are one script of the user's, so no other client
 * comes between them.
 *
 * A user without EVAL sends the checks, and then the write. Another client's change between the two is not noticed, so this
 * is done only for one write that names its element. An index could mean another element by then.
 *
 * Why not WATCH: any write to the key would fail the edit, so a busy key could never be edited.
 */
import type { ConsoleReply } from "../../api/answers.ts";
import { cellOf, errorOf, PIECE_BYTES, type StringStart } from "./database.ts";
import type { BrowsedKey } from "./sources.ts";

/** A read, and the length and start that its reply must have. Integers count as their digits, and an array as its first element. */
export interface EditCheck {
  readonly read: readonly string[];
  readonly expected: StringStart | null;
}

/** Commands are given without the key. */
export interface CheckedEdit {
  readonly checks: readonly EditCheck[];
  readonly writes: readonly (readonly string[])[];
  /** Whether a write names its element by an index. */
  readonly isByIndex?: boolean;
}

/**
 * ARGV: the checks, each as length (-1: nil), start and command; then the writes. Each list begins with its count.
 * A script keeps its writes after an error, so the rights for all are checked first, and only the first may fail by its arguments.
 */
const SCRIPT = `-- An edit in dkv's console
local key, at = KEYS[1], 0
local function take() at = at + 1 return ARGV[at] end
local function list(item)
  local all = {}
  for i = 1, tonumber(take()) do all[i] = item() end
  return all
end
local function command()
  local words = list(take)
  table.insert(words, 2, key)
  return words
end
local function run(words)
  local reply = redis.pcall(unpack(words))
  if type(reply) == 'table' and reply[1] then reply = reply[1] end
  if type(reply) ~= 'table' then return reply and tostring(reply) end
  return reply.ok, reply.err and { err = reply.err .. ' (' .. words[1] .. ')' }
end
for check = 1, tonumber(take()) do
  local length, start = tonumber(take()), take()
  local reply, failure = run(command())
  if failure then return failure end
  if (reply and #reply or -1) ~= length or (reply and reply:sub(1, #start) ~= start) then return check end
end
local writes = list(command)
for i = 2, #writes do
  local isKnown, isAllowed = pcall(redis.acl_check_cmd, unpack(writes[i]))
  if not (isKnown and isAllowed) then return { err = 'ERR this edit needs ' .. writes[i][1] .. ', which this user cannot run' } end
end
local undo = writes[2] and writes[1][1] == 'LSET' and { 'LSET', key, writes[1][3], (run({ 'LINDEX', key, writes[1][3] })) }
for i, write in ipairs(writes) do
  local _, failure = run(write)
  if failure and undo and i > 1 then run(undo) end
  if failure then return failure end
end
return 0`;

const SCRIPT_REFUSED = /^(NOPERM |ERR unknown command)/;
const NEEDS_SCRIPT = "This edit is safe only as a script. Log in as a user with EVAL for this key.";

const counted = (words: readonly string[]) => [`${words.length}`, ...words];

const wordsOf = ({ read, expected }: EditCheck) => [
  `${expected?.length ?? -1}`,
  expected?.bytes ?? "",
  ...counted(read),
];

function holds({ expected }: EditCheck, given: ConsoleReply): boolean {
  const reply = Array.isArray(given) ? (given[0] ?? null) : given;
  if (reply === null || expected === null) return reply === expected;
  const { bytes, length } = cellOf(typeof reply === "number" ? `${reply}` : reply, [], []);
  return length === expected.length && bytes.startsWith(expected.bytes);
}

async function sendInTurn({ database, key }: BrowsedKey, { checks, writes }: CheckedEdit) {
  const withKey = (words: readonly string[]) => words.toSpliced(1, 0, key);
  const reads = checks.map(({ read }) => withKey(read));
  const replies = await database.run(reads, undefined, { stringBytesMax: PIECE_BYTES });
  for (const [at, reply] of replies.entries()) {
    if (errorOf(reply) !== undefined) return reply;
    if (!holds(checks[at]!, reply)) return at + 1;
  }
  const [reply] = await database.run([withKey(writes[0]!)]);
  return errorOf(reply) === undefined ? 0 : reply!;
}

/** Returns 0 if the edit was made, the number of the first check that failed (from 1), or an error. */
export async function sendEdit(target: BrowsedKey, edit: CheckedEdit): Promise<ConsoleReply> {
  const { checks, writes } = edit;
  const script = [
    ...["EVAL", SCRIPT, "1", target.key],
    ...[`${checks.length}`, ...checks.flatMap(wordsOf)],
    ...[`${writes.length}`, ...writes.flatMap(counted)],
  ];
  const [reply] = await target.database.run([script]);
  const error = errorOf(reply) ?? "";
  if (!SCRIPT_REFUSED.test(error)) return reply!;
  if (writes.length === 1 && !edit.isByIndex) return sendInTurn(target, edit);
  return { error: `${error.replace(/, with args.*/, "")}. ${NEEDS_SCRIPT}` };
}
