/**
 * ioredis's Cluster for dkv: every command goes to the node that has its key, without a redirect and without being
 * forwarded. Stock ioredis computes Redis's slot of a key, which is not dkv's, and so misses the owner mostly.
 *
 *     import { Cluster } from "dkv/clients/ioredis";
 *     const redis = new Cluster([{ host: "10.0.0.1", port: 6379 }], { scaleReads: "slave" });
 *
 * What differs from ioredis:
 * - It calls itself `crc32` in CLIENT SETINFO LIB-NAME, so that nodes tell it where slots have gone (MOVED) instead of
 *   forwarding its commands. A MOVED is learned at once, and the whole map read again behind it.
 * - A pipeline may have keys of several nodes: each of its commands goes to its own and follows its own redirects.
 *   MULTI … EXEC, also within a pipeline, goes as a whole to one node, the owner of its first key.
 * - Writes of one tick keep their order for each key, also when its slot has moved. Later ones may then overtake them.
 * - EXEC is nil also when the slot has moved, or the connection has ended, since WATCH.
 * - A pipeline that writes reads at writers, whatever `scaleReads` says, and so sees what it has written.
 * - Commands of one tick leave in one write per node. `enableAutoPipelining` would add nothing and is off.
 *
 * Keys of one command still lie in one slot: give them a {hash tag}.
 */
import { createRequire } from "node:module";
import { Cluster as StockCluster } from "ioredis";
import { CLIENT_SLOTS, clientSlotOf } from "./slot.mjs";

const NAME = "crc32";
const WATCH = /^(un)?watch$/i;

const require = createRequire(createRequire(import.meta.url).resolve("ioredis"));
const { exists, hasFlag } = require("@ioredis/commands");

function withName(options) {
  const { redisOptions = {} } = options;
  const tag = redisOptions.clientInfoTag;
  const clientInfoTag = tag === undefined || tag.includes(NAME) ? (tag ?? NAME) : `${tag}-${NAME}`;
  return {
    ...options,
    enableAutoPipelining: false,
    redisOptions: { ...redisOptions, clientInfoTag, disableClientInfo: false },
  };
}

/** The first key of the first command that has one. */
function firstKeyOf(commands) {
  for (const command of commands) {
    const [key] = command.getKeys();
    if (key !== undefined) return key;
  }
  return undefined;
}

/** Whether ioredis would send it to a replica. */
function isRead({ name, isReadOnly }) {
  return isReadOnly === true || (exists(name) && hasFlag(name, "readonly"));
}

function isNamed({ name }, ...names) {
  return names.includes(name.toLowerCase());
}

/** Where the transaction that begins at `first` ends, or the single command that is there. */
function endOfUnit(commands, first) {
  let end = first + 1;
  if (!isNamed(commands[first], "multi")) return end;
  while (end < commands.length && !isNamed(commands[end - 1], "exec", "discard")) end++;
  return end;
}

/** Whether EXEC failed only because of what came before it. */
function isAbort(error) {
  return error.message.startsWith("EXECABORT");
}

/**
 * Keeps the replies to a transaction until all are there. Then `decide` gets why it was not executed, if it was not, and
 * what hands out the replies; else the commands can be sent again.
 */
function gatherReplies(commands, decide) {
  const replies = new Map();
  const note = (command, error, give) => {
    replies.set(command, { error, give });
    if (replies.size < commands.length) return;
    const all = commands.map((each) => replies.get(each));
    replies.clear();
    const { error: last } = all.at(-1);
    const first = all.find(({ error }) => error !== undefined && !isAbort(error))?.error;
    decide(last === undefined || isAbort(last) ? (first ?? last) : last, () => {
      for (const reply of all) reply.give();
    });
  };
  for (const command of commands) {
    const { resolve, reject } = command;
    command.resolve = (reply) => note(command, undefined, () => resolve(reply));
    command.reject = (error) => note(command, error, () => reject(error));
  }
}

/**
 * A cluster's pipeline waits for the map, while commands behind it do not, wants all keys in one of Redis's slots, and is
 * repeated too late when it is redirected.
 */
function asOfOneNode(pipeline) {
  pipeline.isCluster = false;
  return pipeline;
}

/** As a node does when what was watched has changed. */
function answerNil(commands) {
  for (const command of commands) {
    const reply = isNamed(command, "multi") ? "OK" : "QUEUED";
    command.resolve(isNamed(command, "exec") ? null : Buffer.from(reply));
  }
}

/** Lists shard channels by dkv's slots. ioredis subscribes to them again, at the owners of these slots, when the map changes. */
function listByOurSlots(group) {
  const change = (isAdded) => (names) => {
    const slot = clientSlotOf(names[0]);
    if (names.some((name) => clientSlotOf(name) !== slot)) return -1;
    const others = (group.channels.get(slot) ?? []).filter((name) => !names.includes(name));
    group.channels.set(slot, isAdded ? [...others, ...names] : others);
    return group.channels.get(slot).length;
  };
  group.addChannels = change(true);
  group.removeChannels = change(false);
}

export class Cluster extends StockCluster {
  #isCorked = false;
  /** Of a MULTI … EXEC that ioredis is sending. */
  #transaction = [];
  /** Commands that are not for replicas, though they may be reads. */
  #forWriters = new WeakSet();
  /** By client slot: the WATCH that the next transaction there relies on, and the socket that it was written to. */
  #watches = new Map();

  constructor(startupNodes, options = {}) {
    super(startupNodes, withName(options));
    if (this.shardedSubscribers) listByOurSlots(this.shardedSubscribers);
  }

  duplicate(startupNodes = [], options = {}) {
    const nodes = startupNodes.length > 0 ? startupNodes : [...this.startupNodes];
    const redisOptions = { ...this.options.redisOptions, ...options.redisOptions };
    return new Cluster(nodes, { ...this.options, ...options, redisOptions });
  }

  sendCommand(command, stream, node) {
    if (stream !== undefined && node === undefined) return this.#gather(command);
    // ioredis asks the command for its slot, which a command computes unless it has one.
    if (node === undefined) {
      const [key] = command.getKeys();
      if (key !== undefined) command.slot = clientSlotOf(key);
      if (WATCH.test(command.name)) this.#noteWatch(command);
    }
    this.#cork();
    const { scaleReads } = this.options;
    // ioredis looks at its options only, and before it returns.
    if (this.#forWriters.has(command)) this.options.scaleReads = "master";
    try {
      return super.sendCommand(command, stream, node);
    } finally {
      this.options.scaleReads = scaleReads;
    }
  }

  pipeline(commands) {
    const pipeline = asOfOneNode(super.pipeline());
    const exec = pipeline.exec;
    pipeline.exec = (...args) =>
      // The EXEC of a MULTI within it.
      pipeline._transactions > 0 ? exec.apply(pipeline, args) : this.#sendEach(pipeline, ...args);
    return Array.isArray(commands) ? pipeline.addBatch(commands) : pipeline;
  }

  multi(commands, options) {
    const pipeline = super.multi(commands, options);
    return pipeline?.isPipeline === true ? asOfOneNode(pipeline) : pipeline;
  }

  handleError(error, ttl, handlers) {
    const moved = (slot, address) => {
      const { host, port } = this.natMapper(address);
      const key = `${host}:${port}`;
      const { natMap } = this.options;
      // ioredis would look for the node by the address that it has not mapped, and miss it.
      this.options.natMap = undefined;
      try {
        handlers.moved(this.#learn(slot, key), key);
      } finally {
        this.options.natMap = natMap;
      }
    };
    return super.handleError(error, ttl, { ...handlers, moved });
  }

  /** What is written until the end of the tick leaves together. */
  #cork() {
    if (this.#isCorked) return;
    this.#isCorked = true;
    const streams = this.nodes()
      .map((redis) => redis.stream)
      .filter((stream) => typeof stream?.cork === "function");
    for (const stream of streams) stream.cork();
    process.nextTick(() => {
      this.#isCorked = false;
      for (const stream of streams) stream.uncork();
    });
  }

  /** ioredis sends the commands of multi() one after the other, EXEC last. */
  #gather(command) {
    this.#transaction.push(command);
    if (command.name === "exec") this.#sendTransaction(this.#transaction.splice(0));
    return command.promise;
  }

  /** Also of UNWATCH, which ioredis sends anywhere. */
  #noteWatch(command) {
    if (!isNamed(command, "watch")) return this.#watches.clear();
    const watch = { socket: undefined };
    this.#watches.set(command.slot, watch);
    const { toWritable } = command;
    command.toWritable = (socket) => {
      watch.socket = socket;
      return toWritable.call(command, socket);
    };
  }

  /** What the next transaction of a slot relies on, if it does; `isLost`: nobody watches any more. */
  #takeWatch(slot) {
    const watch = this.#watches.get(slot);
    if (watch === undefined) return undefined;
    this.#watches.delete(slot);
    const owner = this.connectionPool.getInstanceByKey(this.slots[slot]?.[0]);
    return { isLost: watch.socket !== undefined && watch.socket !== owner?.stream };
  }

  /** Notes who has a slot of dkv; its first client slot. */
  #learn(slot, address) {
    const first = slot * CLIENT_SLOTS;
    // ioredis writes into the list of the slot's nodes, which all slots of a range share.
    for (let each = first; each < first + CLIENT_SLOTS; each++) this.slots[each] = [address];
    return first;
  }

  /** Sends each command, and each transaction, by itself; the pipeline gathers the replies. */
  #sendEach(pipeline, callback) {
    const commands = pipeline._queue;
    if (typeof callback === "function")
      pipeline.promise.then((replies) => callback(null, replies), callback);
    pipeline.replyPending = commands.length;
    if (commands.length === 0) pipeline.resolve([]);
    if (this.options.scaleReads !== "master" && !commands.every(isRead))
      for (const command of commands) this.#forWriters.add(command);
    for (let first = 0, end = 0; first < commands.length; first = end) {
      end = endOfUnit(commands, first);
      const unit = commands.slice(first, end);
      // When a connection ends, ioredis gives up what it takes for the rest of a pipeline, and sends the others again.
      for (const [index, command] of unit.entries()) command.pipelineIndex = index;
      if (unit.length === 1) this.sendCommand(unit[0]);
      else this.#sendTransaction(unit);
    }
    return pipeline.promise;
  }

  /**
   * Sends MULTI … EXEC as if it were one command: to one node, and again as a whole as soon as the last reply says where.
   * What was sent behind it is redirected behind it, and so stays there.
   */
  #sendTransaction(commands) {
    const key = firstKeyOf(commands);
    const slot = key === undefined ? undefined : clientSlotOf(key);
    const send = (address) => {
      this.#cork();
      const redis = address && this.connectionPool.findOrCreate(this.natMapper(address));
      const node = { slot, redis };
      const write = (bytes) => node.redis.stream.write(bytes);
      const stream = { isPipeline: true, destination: node, write };
      for (const command of commands) super.sendCommand(command, stream, node);
    };
    const watch = this.#takeWatch(slot);
    const redirections = {};
    gatherReplies(commands, (error, give) => {
      if (error === undefined) return give();
      const again = () => send();
      const moved = (_slot, address) => {
        send(address);
        this.refreshSlotsCache();
      };
      const broken = () => answerNil(commands);
      return this.handleError(error, redirections, {
        // An EXEC ends what was watched, also if it fails.
        ...(watch === undefined
          ? { moved, tryagain: again, connectionClosed: again }
          : { moved: broken, tryagain: broken, connectionClosed: give }),
        ...{ ask: give, maxRedirections: give, defaults: give },
      });
    });
    if (watch?.isLost) answerNil(commands);
    else send();
  }
}
