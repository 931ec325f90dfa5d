/**
 * The key events of each write command, in the order of Redis. A rule runs after its command, unless the reply is an error.
 * So handlers pay nothing for events while they are off. The few events that only a handler knows come by KeyObserver.note().
 */
import type { EventClass } from "../../config/event-classes.ts";
import type { CommandOutcome } from "./command-outcome.ts";

export type EventRule = (command: CommandOutcome) => void;

const none: EventRule = () => undefined;

function always(eventClass: EventClass, name: string): EventRule {
  return (command) => command.emit(eventClass, name);
}

/** The event happens if the reply is a positive number. */
function counted(eventClass: EventClass, name: string): EventRule {
  return (command) => {
    if (command.count > 0) command.emit(eventClass, name);
  };
}

/** The event happens to each key that was written. */
function written(eventClass: EventClass, name: string): EventRule {
  return (command) => {
    for (const key of command.written) command.emit(eventClass, name, key);
  };
}

/** The command takes elements from the key that it writes. */
function removal(eventClass: EventClass, name: string): EventRule {
  return (command) => {
    for (const key of command.written) command.emitRemoval(eventClass, name, key);
  };
}

/** The command stores a result and answers its size. An empty result deletes the key. */
function stored(eventClass: EventClass, name: string): EventRule {
  return (command) => {
    for (const key of command.written) command.emitOverwrite(key);
    (command.count > 0 ? written(eventClass, name) : deletion)(command);
  };
}

const deletion = written("g", "del");

/** Reads the options of SET from argument `first` on. The value after IFEQ may look like one. */
function hasExpiryOption(command: CommandOutcome, first: number): boolean {
  for (let at = first; at < command.request.count; at++) {
    if (/^[ep]x(at)?$/i.test(command.word(at))) return true;
    if (/^if/i.test(command.word(at))) at++;
  }
  return false;
}

function set(command: CommandOutcome): void {
  if (!command.hasWritten) return;
  command.emitOverwrite();
  command.emit("$", "set");
  if (hasExpiryOption(command, 3)) command.emit("g", "expire");
}

function setSeveralWithExpiry(command: CommandOutcome): void {
  if (command.count === 0) return;
  const end = 2 + 2 * Number(command.word(1));
  const expires = hasExpiryOption(command, end);
  for (let at = 2; at < end; at += 2) {
    command.emitOverwrite(command.word(at));
    if (expires) command.emit("g", "expire", command.word(at));
    command.emit("$", "set", command.word(at));
  }
}

function setWithExpiry(command: CommandOutcome): void {
  command.emitOverwrite();
  command.emit("$", "set");
  command.emit("g", "expire");
}

function setSeveral(command: CommandOutcome): void {
  if (!command.hasWritten) return;
  for (let at = 1; at < command.request.count; at += 2) {
    command.emitOverwrite(command.word(at));
    command.emit("$", "set", command.word(at));
  }
}

function emitExpiry(command: CommandOutcome): void {
  command.emit("g", command.exists(command.word(1)) ? "expire" : "del");
}

function expire(command: CommandOutcome): void {
  if (command.count > 0) emitExpiry(command);
}

function getWithExpiry(command: CommandOutcome): void {
  if (command.count < 0 || command.request.count === 2) return;
  if (command.findOption(2, "persist") < 0) emitExpiry(command);
  else if (command.hasWritten) command.emit("g", "persist");
}

function rename(command: CommandOutcome): void {
  if (!command.hasWritten) return;
  command.emit("n", "new", command.word(2));
  command.emit("g", "rename_from");
  command.emit("g", "rename_to", command.word(2));
  command.emitOverwrite(command.word(2));
}

function move(command: CommandOutcome): void {
  if (command.count === 0) return;
  const database = Number(command.word(2));
  command.emit("n", "new", command.word(1), database);
  command.emit("g", "move_from");
  command.emit("g", "move_to", command.word(1), database);
}

function copy(command: CommandOutcome): void {
  if (command.count === 0) return;
  const database = command.databaseOption;
  command.emit("n", "new", command.word(2), database);
  command.emit("g", "copy_to", command.word(2), database);
  command.emitOverwrite(command.word(2), database);
}

function restore(command: CommandOutcome): void {
  if (!command.exists(command.word(1))) {
    deletion(command);
    return;
  }
  command.emit("n", "new");
  command.emit("g", "restore");
  command.emitOverwrite();
}

function trimList(command: CommandOutcome): void {
  if (command.hasWritten || command.exists(command.word(1))) command.emitRemoval("l", "ltrim");
}

/** LMOVE has its two ends as arguments; RPOPLPUSH has fewer arguments. */
function moveElement(command: CommandOutcome): void {
  if (command.count < 0) return;
  const endAt = (index: number) => command.word(index)[0]!.toLowerCase();
  const [from, to] = command.request.count < 5 ? ["r", "l"] : [endAt(3), endAt(4)];
  command.emit("l", `${to}push`, command.word(2));
  command.emitRemoval("l", `${from}pop`);
}

/** LMPOP and ZMPOP: `names` has the event for each end. */
function popFromEnd(eventClass: EventClass, names: Readonly<Record<string, string>>): EventRule {
  return (command) => {
    const end = command.word(command.findOption(1, ...Object.keys(names))).toLowerCase();
    removal(eventClass, names[end]!)(command);
  };
}

function moveMember(command: CommandOutcome): void {
  if (!command.hasWritten) return;
  command.emitRemoval("s", "srem");
  if (command.written.includes(command.word(2))) command.emit("s", "sadd", command.word(2));
}

function addScores(command: CommandOutcome): void {
  // With INCR there is one score and one member, which may be called "incr" itself.
  let isIncrement = false;
  for (let at = 2; /^(nx|xx|gt|lt|ch|incr)$/i.test(command.word(at)); at++)
    isIncrement ||= command.word(at).toLowerCase() === "incr";
  written("z", isIncrement ? "zincr" : "zadd")(command);
}

/** The keys of the samples are `step` arguments apart. Any other written key is the destination of a rule. */
function samples(eventClass: EventClass, name: string, step = Infinity): EventRule {
  return (command) => {
    const keys: string[] = [];
    for (let at = 1; at < command.request.count; at += step) keys.push(command.word(at));
    const own = new Set(keys);
    // ts-compaction-policy creates empty destinations before their source.
    const first = command.written.findIndex((key) => own.has(key));
    const changed = new Set(command.written.slice(Math.max(0, first)));
    for (const key of changed.difference(own)) command.emit("d", "ts.add:dest", key);
    for (const key of keys) if (changed.has(key)) command.emit(eventClass, name, key);
  };
}

function ofBothSeries(name: string): EventRule {
  return (command) => {
    command.emit("d", `${name}:src`);
    command.emit("d", `${name}:dest`, command.word(2));
  };
}

/** The event of each has the name of the command. */
const JSON_CHANGES = `set mset merge del clear toggle numincrby nummultby numpowby strappend
  arrappend arrinsert arrpop arrtrim`.split(/\s+/);

const RULES: readonly (readonly [commands: string, rule: EventRule])[] = [
  ["del unlink getdel delex delifeq", deletion],
  ["expire pexpire expireat pexpireat", expire],
  ["persist", counted("g", "persist")],
  ["rename renamenx", rename],
  ["move", move],
  ["copy", copy],
  ["restore", restore],
  ["restore-asking", restore],
  // It may delete keys and answer an error, so its handler announces them.
  ["migrate", none],

  ["set setnx getset", set],
  ["setex psetex", setWithExpiry],
  ["mset msetnx", setSeveral],
  ["msetex", setSeveralWithExpiry],
  ["getex", getWithExpiry],
  ["append", always("$", "append")],
  ["setrange", written("$", "setrange")],
  ["incr decr incrby decrby", always("$", "incrby")],
  ["incrbyfloat", always("$", "incrbyfloat")],
  ["increx", none],
  ["setbit bitfield", written("$", "setbit")],
  ["bitop", stored("$", "set")],
  ["pfadd", counted("$", "pfadd")],
  ["pfmerge", always("$", "pfadd")],

  ["hset hmset", (command) => command.emitForPairs("hset")],
  ["hsetnx", (command) => command.count > 0 && command.emitForPairs("hset")],
  ["hsetex", counted("h", "hset")],
  ["hincrby", (command) => command.emitForPairs("hincrby")],
  ["hincrbyfloat", (command) => command.emitForPairs("hincrbyfloat")],
  ["hdel", removal("h", "hdel")],
  ["hexpire hpexpire hexpireat hpexpireat hpersist hgetex hgetdel", none],

  ["lpush lpushx", counted("l", "lpush")],
  ["rpush rpushx", counted("l", "rpush")],
  ["lpop blpop", removal("l", "lpop")],
  ["rpop brpop", removal("l", "rpop")],
  ["lmpop blmpop", popFromEnd("l", { left: "lpop", right: "rpop" })],
  ["lmove blmove rpoplpush brpoplpush", moveElement],
  ["linsert", counted("l", "linsert")],
  ["lset", always("l", "lset")],
  ["lrem", removal("l", "lrem")],
  ["ltrim", trimList],
  ["sort", stored("l", "sortstore")],

  ["sadd", counted("s", "sadd")],
  ["srem", removal("s", "srem")],
  ["spop", removal("s", "spop")],
  ["smove", moveMember],
  ["sdiffstore", stored("s", "sdiffstore")],
  ["sinterstore", stored("s", "sinterstore")],
  ["sunionstore", stored("s", "sunionstore")],

  ["zadd", addScores],
  ["geoadd", written("z", "zadd")],
  ["zincrby", written("z", "zincr")],
  ["zrem", removal("z", "zrem")],
  ["zremrangebylex", removal("z", "zremrangebylex")],
  ["zremrangebyrank", removal("z", "zremrangebyrank")],
  ["zremrangebyscore", removal("z", "zremrangebyscore")],
  ["zpopmin bzpopmin", removal("z", "zpopmin")],
  ["zpopmax bzpopmax", removal("z", "zpopmax")],
  ["zmpop bzmpop", popFromEnd("z", { min: "zpopmin", max: "zpopmax" })],
  ["zdiffstore", stored("z", "zdiffstore")],
  ["zinterstore", stored("z", "zinterstore")],
  ["zunionstore", stored("z", "zunionstore")],
  ["zrangestore", stored("z", "zrangestore")],
  ["georadius georadiusbymember", stored("z", "georadiusstore")],
  ["geosearchstore", stored("z", "geosearchstore")],

  ["xadd", written("t", "xadd")],
  ["xtrim", counted("t", "xtrim")],
  ["xdel", counted("t", "xdel")],
  ["xsetid", always("t", "xsetid")],
  ["xgroup|create", written("t", "xgroup-create")],
  ["xgroup|setid", (command) => command.emit("t", "xgroup-setid", command.word(2))],
  ["xgroup|destroy", written("t", "xgroup-destroy")],
  ["xgroup|delconsumer", written("t", "xgroup-delconsumer")],
  ["xgroup|createconsumer xreadgroup xclaim xautoclaim xack", none],
  ["xdelex xackdel xnack xcfgset xidmprecord", none],

  ...JSON_CHANGES.map((name) => [`json.${name}`, written("d", `json.${name}`)] as const),
  ["json.forget", written("d", "json.del")],
  ["vadd vrem vsetattr", none],
  ["bf.reserve bf.add bf.madd bf.insert bf.loadchunk", none],
  [
    "cf.reserve cf.add cf.addnx cf.insert cf.insertnx cf.del cf.compact cf.loadchunk cf._load",
    none,
  ],
  ["cms.initbydim cms.initbyprob cms.incrby cms.merge topk.reserve topk.add topk.incrby", none],
  ["tdigest.create tdigest.add tdigest.merge tdigest.reset", none],

  ["ts.create", always("d", "ts.create")],
  ["ts.alter", always("d", "ts.alter")],
  ["ts.add", samples("d", "ts.add")],
  ["ts.madd", samples("d", "ts.add", 3)],
  ["ts.incrby", samples("g", "ts.incrby")],
  ["ts.decrby", samples("g", "ts.decrby")],
  ["ts.del", always("d", "ts.del")],
  ["ts.createrule", ofBothSeries("ts.createrule")],
  ["ts.deleterule", ofBothSeries("ts.deleterule")],
];

/** By the name of the command. */
export const EVENT_RULES: ReadonlyMap<string, EventRule> = new Map(
  RULES.flatMap(([commands, rule]) => commands.split(" ").map((name) => [name, rule] as const)),
);
