/**
 * The properties of each command: arity, flags, key positions, categories. The data comes from commands.json, which holds
 * the COMMAND INFO of Redis 7.0 for the commands that dkv answers (7.2 for the few newer ones). own-commands.ts adds dkv's own
 * commands, and own-flags.ts the facts that Redis's flags do not tell.
 *
 * A lookup works on the bytes of the request and builds no string. All names lie in one array, in lower case;
 * a second array of the same length holds 0x20 under letters and 0 under the rest, so that `(byte | mask) === name`
 * holds exactly for the two cases of a letter and for nothing else. The hash table is open addressing with linear
 * probing, at most a quarter full:
 *
 *     hash(container, bytes) ─► SLOT_IDS[h] (id + 1, 0 is empty) ─► CONTAINER_OF[id] and the name compared
 *
 * Subcommands live in the same table, with their container mixed into the hash.
 *
 * Invariant: ids are dense, COMMANDS[spec.id] === spec; a container's subcommands follow it.
 * Hot: lookup (bench/micro/command-lookup.bench.ts).
 */
import { assert, unreachable } from "../../base/assert.ts";
import type { Request } from "../../resp/request.ts";
import type { Effect } from "../withdraw-replies.ts";
import rawCommands from "./commands.json" with { type: "json" };
import { OWN_COMMANDS, withOwnCommands } from "./own-commands.ts";
import * as own from "./own-flags.ts";
import type { RawCommand, RawKeySpec } from "./raw-command.ts";

/** The flags in the order of Redis's reply. A flag's bit is its index here. */
export const FLAG_NAMES = [
  "write",
  "readonly",
  "denyoom",
  "module",
  "admin",
  "pubsub",
  "noscript",
  "blocking",
  "loading",
  "stale",
  "skip_monitor",
  "skip_slowlog",
  "asking",
  "fast",
  "no_auth",
  "may_replicate",
  "no_mandatory_keys",
  "no_async_loading",
  "no_multi",
  "movablekeys",
  "allow_busy",
] as const;

export const FLAG_WRITE = 1 << 0;
export const FLAG_READONLY = 1 << 1;
export const FLAG_DENYOOM = 1 << 2;
export const FLAG_ADMIN = 1 << 4;
export const FLAG_PUBSUB = 1 << 5;
export const FLAG_NOSCRIPT = 1 << 6;
export const FLAG_BLOCKING = 1 << 7;
export const FLAG_LOADING = 1 << 8;
export const FLAG_STALE = 1 << 9;
export const FLAG_SKIP_MONITOR = 1 << 10;
export const FLAG_SKIP_SLOWLOG = 1 << 11;
export const FLAG_ASKING = 1 << 12;
export const FLAG_FAST = 1 << 13;
export const FLAG_NO_AUTH = 1 << 14;
export const FLAG_MAY_REPLICATE = 1 << 15;
export const FLAG_NO_MANDATORY_KEYS = 1 << 16;
export const FLAG_NO_ASYNC_LOADING = 1 << 17;
export const FLAG_NO_MULTI = 1 << 18;
export const FLAG_MOVABLEKEYS = 1 << 19;
export const FLAG_ALLOW_BUSY = 1 << 20;

const WORDS_MAX = 2 ** 31 - 1;

/** Keys at begin, begin + step, … up to begin + last; a negative `last` counts from the end of the request. */
export interface KeySpec extends Omit<RawKeySpec, "flags"> {
  readonly flags: readonly string[];
}

export class CommandSpec {
  /** Index into COMMANDS and into every array of per-command statistics. */
  readonly id: number;
  /** In lower case. A subcommand's name begins with its container: `config|get`. */
  readonly name: string;
  readonly container: CommandSpec | undefined;
  readonly subcommands: readonly CommandSpec[];
  /** Number of words in the request, the name included. If negative, the request has at least that many. */
  readonly arity: number;
  /** Most words in a request. */
  readonly #wordsMax: number;
  /** A set of FLAG_… bits. */
  readonly flags: number;
  /** Index of the first key in the request; 0 if there is none. */
  readonly firstKey: number;
  /** Index of the last key; a negative one counts from the end of the request. */
  readonly lastKey: number;
  readonly keyStep: number;
  /** Whether it is a write, or a script that is not read-only. */
  readonly mayWrite: boolean;
  /** Whether it frees space and writes next to nothing. It gets the last bytes of a full disk. */
  readonly onlyDeletes: boolean;
  /** Whether it changes or describes the connection or the node that runs it. A sharded cluster does not forward it. */
  readonly actsOnNode: boolean;
  /** Whether it takes hundreds of bytes for each key or name, which no budget counts. */
  readonly keepsArguments: boolean;
  /** Whether it runs at once inside MULTI. */
  readonly isUnqueued: boolean;
  /** Whether a subscriber may send it in RESP2. */
  readonly runsWhileSubscribed: boolean;
  /** Whether it runs during CLIENT PAUSE. */
  readonly ignoresPause: boolean;
  /** Whether its arguments may have any length. All commands with keys take such arguments. */
  readonly takesLongArguments: boolean;
  /** Whether each call is timed. Calls of the other commands are sampled. */
  readonly isSlow: boolean;
  /** Whether it changes all keys of a database without writing each. */
  readonly changesAllKeys: boolean;
  /** Undefined if it runs whole, however many arguments it has. */
  readonly division: own.Division | undefined;
  /** Undefined if it is never split by the slots of its keys (routing/scatter.ts). */
  readonly gathering: own.Gathering | undefined;
  /** Whether it runs while another client's long command holds the store. */
  readonly runsBesideHold: boolean;
  /** Whether fields and values alternate after its key. */
  readonly hasFieldValuePairs: boolean;
  /** Whether it ends with scores and members, which alternate. */
  readonly hasScoreMemberPairs: boolean;
  /** Whether it looks up fields or members, which follow its key. */
  readonly looksUpNames: boolean;
  /** Whether it reads no old value, as a rule. */
  readonly overwritesKeys: boolean;
  /** Whether it sends a message to a channel. */
  readonly isPublishing: boolean;
  /** It is not repeated if it was forwarded and its outcome is in doubt. */
  readonly actsBeyondUnit: boolean;
  /** Which arguments are channels, or patterns of channels, that the user needs a right for. */
  readonly channelUse: own.ChannelUse | undefined;
  /** False for the commands of later releases of Redis, and for those of dkv. */
  readonly isInRedis70: boolean;
  /** Whether CLIENT CACHING still applies to the command after it. */
  readonly keepsCachingChoice: boolean;
  /** Whether it causes no `keymiss` event, though its keys have the flag RO. */
  readonly hidesMisses: boolean;
  /** Whether it causes `keymiss` events for keys without the flag RO, too. */
  readonly reportsAllMisses: boolean;
  /** Whether it runs a script or a function. */
  readonly isScript: boolean;
  /** Whether a read-only script may not call it, though it is no write. */
  readonly mayReplicate: boolean;
  /** Whether scripts may call it with redis-compatibility 7.4, despite its flag `noscript`. */
  readonly isScriptedSince72: boolean;
  /** Whether its first argument is the SHA-1 of a script. */
  readonly namesScriptBySha: boolean;
  /** Whether it shows or changes the cache of scripts, and runs no script. */
  readonly usesScriptCache: boolean;
  /** Whether it converts a time of the log by this node's system clock (wal/log-time.ts). */
  readonly showsSystemTime: boolean;
  /** Whether it is a subcommand of CLUSTER. Nodes send these to each other. */
  readonly isOfCluster: boolean;
  /** Whether a node without its cluster runs it by the users that it last knew. It shows no data. */
  readonly isForOrphans: boolean;
  /** Whether it is a blocking command that waits only if it has the option BLOCK. */
  readonly waitsOnlyWithBlock: boolean;
  /** Whether it waits until replicas have the client's writes. */
  readonly waitsForCopies: boolean;
  /** Whether a plain cluster refuses it, as a Redis without a cluster does. */
  readonly showsSharding: boolean;
  /** Whether it changes or describes the connection that sends it. */
  readonly actsOnConnection: boolean;
  /** Whether it is of use only on a connection that stays open, or changes how that connection is answered. */
  readonly needsOwnConnection: boolean;
  /** Whether it leaves a setting or a transaction on its connection, besides the commands with `needsOwnConnection`. */
  readonly changesConnection: boolean;
  /** Whether it has another meaning when it comes from another node. Routing never forwards it for a client. */
  readonly trustsNodes: boolean;
  /** Whether it changes the catalog of search. Its handler sends that to all writers, so a replica of a sharded cluster runs it, too. */
  readonly changesIndexes: boolean;
  /** Whether a gateway has the primary run it, though it shows no key. */
  readonly showsPrimary: boolean;
  /** Whether a gateway refuses it: it works on the data or the files of the node that gets it. */
  readonly needsNode: boolean;
  /** Whether it may remove much data or interrupt many clients. The console asks before it runs. */
  readonly isDrastic: boolean;
  /** Whether it writes a frame in work that is prepared under its name. It is never forwarded, but from then on counts as a write. */
  readonly raisesFormat: boolean;
  /** What its reply reveals. EXEC is a read here; the dispatcher counts one with a write as a write. */
  readonly effect: Effect;
  readonly aclCategories: readonly string[];
  readonly tips: readonly string[];
  readonly keySpecs: readonly KeySpec[];

  constructor(raw: RawCommand, container: CommandSpec | undefined, into: CommandSpec[]) {
    const { name } = raw;
    this.id = into.length;
    into.push(this);
    this.name = name;
    this.container = container;
    this.arity = raw.arity;
    this.#wordsMax = raw.arity < 0 ? WORDS_MAX : raw.arity + Number(own.takesOneMoreWord(name));
    this.flags = flagSet(words(raw.flags));
    this.firstKey = raw.keys?.[0] ?? 0;
    this.lastKey = raw.keys?.[1] ?? 0;
    this.keyStep = raw.keys?.[2] ?? 0;
    this.aclCategories = words(raw.acl);
    this.tips = raw.tips ?? [];
    this.keySpecs = (raw.keySpecs ?? []).map(toKeySpec);
    this.mayWrite = this.has(FLAG_WRITE) || own.isWritingScript(name) || own.controlsFeeds(name);
    this.onlyDeletes = own.onlyDeletes(name);
    this.actsOnNode = own.actsOnNode(name, this.has(FLAG_ADMIN));
    this.actsBeyondUnit = own.actsBeyondUnit(name, this.has(FLAG_ADMIN));
    this.keepsArguments = this.has(FLAG_BLOCKING) || own.keepsArguments(name);
    this.isScript = this.hasKeys && this.aclCategories.includes("scripting");
    this.isUnqueued = own.isUnqueued(name);
    this.runsWhileSubscribed = own.runsWhileSubscribed(name);
    this.ignoresPause = own.ignoresPause(name);
    this.takesLongArguments = this.hasKeys || own.takesLongArguments(name);
    this.isSlow = !this.has(FLAG_FAST) && !own.isFrequent(name);
    this.changesAllKeys = own.changesAllKeys(name);
    this.division = own.divisionOf(name);
    this.gathering = own.gatheringOf(name);
    this.hasFieldValuePairs = own.hasFieldValuePairs(name);
    this.looksUpNames = own.looksUpNames(name);
    this.overwritesKeys = own.overwritesKeys(name);
    this.hasScoreMemberPairs = own.hasScoreMemberPairs(name);
    this.isPublishing = own.isPublishing(name);
    this.channelUse = own.channelUseOf(name);
    this.isInRedis70 =
      !own.isAfterRedis70(name) && !OWN_COMMANDS.some(({ info }) => info.name === raw.name);
    this.keepsCachingChoice = own.keepsCachingChoice(name);
    this.hidesMisses = this.isScript || own.hidesMisses(name);
    this.reportsAllMisses = own.reportsAllMisses(name);
    this.mayReplicate = own.mayReplicate(name);
    this.isScriptedSince72 = own.isScriptedSince72(name);
    this.namesScriptBySha = own.namesScriptBySha(name);
    this.usesScriptCache = own.usesScriptCache(name);
    this.showsSystemTime = own.showsSystemTime(name);
    this.isOfCluster = own.isOfCluster(name);
    this.isForOrphans = own.isForOrphans(name);
    this.waitsOnlyWithBlock = own.waitsOnlyWithBlock(name);
    this.waitsForCopies = own.waitsForCopies(name);
    this.showsSharding = own.showsSharding(name);
    this.needsOwnConnection = own.needsOwnConnection(name);
    this.changesConnection = own.changesConnection(name);
    this.trustsNodes = own.trustsNodes(name);
    this.changesIndexes = own.changesIndexes(name);
    this.showsPrimary = own.showsPrimary(name);
    this.needsNode = own.needsNode(name);
    this.raisesFormat = own.raisesFormat(name);
    this.isDrastic = own.isDrastic(name);
    this.actsOnConnection = own.actsOnConnection(name);
    this.effect = effectOf(this);
    const needsStore = this.effect !== "none" || (this.hasKeys && !this.has(FLAG_PUBSUB));
    this.runsBesideHold = own.ignoresHold(name) || !(needsStore || own.waitsForHold(name));
    this.subcommands = (raw.subcommands ?? []).map((each) => new CommandSpec(each, this, into));
  }

  /** Whether requests can have keys, at fixed or at movable positions. */
  get hasKeys(): boolean {
    return this.firstKey > 0 || this.has(FLAG_MOVABLEKEYS);
  }

  has(flag: number): boolean {
    return (this.flags & flag) !== 0;
  }

  /** Whether the command takes a request of `argCount` words, the name included. */
  acceptsArity(argCount: number): boolean {
    return argCount >= Math.abs(this.arity) && argCount <= this.#wordsMax;
  }

  /** Whether the second word of a request names a subcommand. */
  get isContainer(): boolean {
    return this.subcommands.length > 0;
  }

  /** False for containers that need a second word. COMMAND is a container that also runs alone. */
  get isRunnable(): boolean {
    return !this.isContainer || this.acceptsArity(1);
  }
}

const words = (text: string | undefined): string[] =>
  text === undefined || text === "" ? [] : text.split(" ");

const flagSet = (names: readonly string[]): number => {
  let flags = 0;
  for (const name of names) {
    const bit = (FLAG_NAMES as readonly string[]).indexOf(name);
    assert(bit >= 0, "commands.json has a flag that FLAG_NAMES lacks");
    flags |= 1 << bit;
  }
  return flags;
};

const toKeySpec = (raw: RawKeySpec): KeySpec => ({ ...raw, flags: words(raw.flags) });

const effectOf = (spec: CommandSpec): Effect => {
  if (spec.mayWrite) return "write";
  // Shard channels count as keys, but hold no data.
  if (spec.has(FLAG_PUBSUB)) return "none";
  const isRead = spec.firstKey > 0 || spec.has(FLAG_READONLY) || own.isUnflaggedRead(spec.name);
  return isRead ? "read" : "none";
};

const build = (): CommandSpec[] => {
  const specs: CommandSpec[] = [];
  for (const raw of withOwnCommands(rawCommands as readonly RawCommand[]))
    new CommandSpec(raw, undefined, specs);
  return specs;
};

/** Every command and subcommand, by id. */
export const COMMANDS: readonly CommandSpec[] = build();
export const COMMAND_COUNT: number = COMMANDS.length;
/** The commands that COMMAND lists: all but subcommands. */
export const TOP_LEVEL_COMMANDS: readonly CommandSpec[] = COMMANDS.filter(
  (spec) => spec.container === undefined,
);

const ownName = (spec: CommandSpec): string => spec.name.slice(spec.name.indexOf("|") + 1);

const TABLE_BITS = 12;
const TABLE_SIZE = 1 << TABLE_BITS;
const NO_CONTAINER = 0xffff;
const SLOT_IDS = new Uint16Array(TABLE_SIZE);
const CONTAINER_OF = new Uint16Array(COMMAND_COUNT);
/** NAME_STARTS[id] … NAME_STARTS[id + 1] in NAMES and NAME_MASKS. */
const NAME_STARTS = new Uint16Array(COMMAND_COUNT + 1);
const NAMES = new Uint8Array(COMMANDS.reduce((sum, spec) => sum + ownName(spec).length, 0));
const NAME_MASKS = new Uint8Array(NAMES.length);

/** Ignores case by setting 0x20 in every byte. This makes some other bytes equal, too: the comparison tells them apart. */
const hashOf = (container: number, bytes: Uint8Array, start: number, end: number): number => {
  let hash = container ^ (end - start);
  for (let i = start; i < end; i++) hash = Math.imul(hash ^ (bytes[i]! | 0x20), 0x01000193);
  return (hash ^ (hash >>> 15)) & (TABLE_SIZE - 1);
};

const index = (): void => {
  assert(
    COMMAND_COUNT * 4 <= TABLE_SIZE,
    "the table is more than a quarter full: raise TABLE_BITS",
  );
  let at = 0;
  for (const spec of COMMANDS) {
    const start = at;
    for (const letter of ownName(spec)) {
      NAMES[at] = letter.charCodeAt(0);
      NAME_MASKS[at++] = letter >= "a" && letter <= "z" ? 0x20 : 0;
    }
    NAME_STARTS[spec.id] = start;
    NAME_STARTS[spec.id + 1] = at;
    const container = spec.container?.id ?? NO_CONTAINER;
    CONTAINER_OF[spec.id] = container;
    let slot = hashOf(container, NAMES, start, at);
    while (SLOT_IDS[slot] !== 0) slot = (slot + 1) & (TABLE_SIZE - 1);
    SLOT_IDS[slot] = spec.id + 1;
  }
};

index();

/** No command has a longer name, and the hash of an argument of megabytes takes long. */
const NAME_BYTES_MAX = 64;

const find = (
  container: number,
  bytes: Uint8Array,
  start: number,
  end: number,
): CommandSpec | undefined => {
  if (end - start > NAME_BYTES_MAX) return undefined;
  let slot = hashOf(container, bytes, start, end);
  for (;;) {
    const id = SLOT_IDS[slot]! - 1;
    if (id < 0) return undefined;
    const nameStart = NAME_STARTS[id]!;
    if (CONTAINER_OF[id] === container && NAME_STARTS[id + 1]! - nameStart === end - start) {
      const shift = nameStart - start;
      let i = start;
      while (i < end && (bytes[i]! | NAME_MASKS[i + shift]!) === NAMES[i + shift]!) i++;
      if (i === end) return COMMANDS[id];
    }
    slot = (slot + 1) & (TABLE_SIZE - 1);
  }
};

/** Finds the command whose name is bytes[start, end), in any case. Hot: 9 ns for GET and SET. */
export const lookup = (bytes: Uint8Array, start: number, end: number): CommandSpec | undefined =>
  find(NO_CONTAINER, bytes, start, end);

/** Finds the subcommand of `container` whose name is bytes[start, end), in any case. */
export const lookupSubcommand = (
  container: CommandSpec,
  bytes: Uint8Array,
  start: number,
  end: number,
): CommandSpec | undefined => find(container.id, bytes, start, end);

/** Finds the command or subcommand of a request whose first words are not large. */
export const commandOf = ({ bytes, starts, ends, count }: Request): CommandSpec | undefined => {
  const spec = lookup(bytes, starts[0]!, ends[0]!);
  return spec?.isContainer && count > 1
    ? lookupSubcommand(spec, bytes, starts[1]!, ends[1]!)
    : spec;
};

/** Finds a command by its printed name (`get`, `config|get`), in any case. Not for the hot path: it encodes the string. */
export const commandNamed = (name: string): CommandSpec | undefined => {
  const bar = name.indexOf("|");
  const bytes = Buffer.from(name);
  if (bar < 0) return lookup(bytes, 0, bytes.length);
  const container = lookup(bytes, 0, bar);
  return container && lookupSubcommand(container, bytes, bar + 1, bytes.length);
};

/**
 * Index of the last key in a request of `argCount` words; less than spec.firstKey if there is no key. So this loop visits
 * all keys: `for (let at = spec.firstKey; at <= lastKeyOf(spec, argCount); at += spec.keyStep)`.
 * REQUIRES: spec.acceptsArity(argCount).
 */
export const lastKeyOf = (spec: CommandSpec, argCount: number): number => {
  if (spec.firstKey === 0) return -1;
  return spec.lastKey >= 0 ? spec.lastKey : argCount + spec.lastKey;
};

/**
 * Indexes of the keys in a request. Allocates an array; the hot path uses lastKeyOf.
 * REQUIRES: spec.acceptsArity(argCount).
 */
export const keysOf = (spec: CommandSpec, argCount: number): number[] => {
  assert(!spec.has(FLAG_MOVABLEKEYS), "a command with movable keys needs its own extraction");
  const keys: number[] = [];
  const last = Math.min(lastKeyOf(spec, argCount), argCount - 1);
  for (let at = spec.firstKey; at <= last; at += spec.keyStep) keys.push(at);
  return keys;
};

/**
 * Turns a map of handlers by printed name into an array by command id. Containers have no handler, except for COMMAND, which
 * also runs alone. Throws if a command has no handler or a handler no command, so that both bugs are found at the start.
 */
export const bindHandlers = <H>(
  handlers: Readonly<Record<string, H>>,
): readonly (H | undefined)[] => {
  const bound = COMMANDS.map((spec) => handlers[spec.name]);
  const missing = COMMANDS.filter((spec) => spec.isRunnable && bound[spec.id] === undefined);
  const unknown = Object.keys(handlers).filter((name) => commandNamed(name)?.name !== name);
  if (missing.length > 0)
    unreachable(`no handler for ${missing.map((each) => each.name).join(" ")}`);
  if (unknown.length > 0) unreachable(`handlers of unknown commands: ${unknown.join(" ")}`);
  return bound;
};
