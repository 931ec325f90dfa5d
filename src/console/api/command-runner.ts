/**
 * Runs the commands of one call of the console: through a LocalClient, or a NodeVisit if they name a node.
 *
 * Each run has a connection of its own, which ends with the last reply, at the time limit, when the replies of the call have
 * grown too long, or when the browser goes away. Commands that have no reply by then get an error in its place.
 * The user's rights are those of the moment, as on a connection.
 */
import type { User } from "../../execution/access/user.ts";
import { shardedCluster } from "../../execution/cluster-context.ts";
import { type CommandSpec, commandNamed, commandOf } from "../../execution/table/command-table.ts";
import { STOPPING } from "../../http/text-response.ts";
import { ReplySplitter } from "../../resp/reply-splitter.ts";
import { Request } from "../../resp/request.ts";
import { encodeLatin1 } from "../../resp/request-encoder.ts";
import { mayWait } from "../../routing/remote-waits.ts";
import type { Server } from "../../server/server.ts";
import type { ConsoleCommands, ConsoleReply, RunOptions } from "./answers.ts";
import { ConsoleError } from "./call.ts";
import type { CallShare } from "./call-memory.ts";
import { ReplyDecoder } from "./reply-decoder.ts";

export const RUN_MS_MAX = 30_000;
const NODE_MS = 5000;
/** These replies are for people, and printing them holds up the node. */
const ENCODED_BYTES_MAX = 1024 * 1024;
const CUT_OFF = "UNKNOWN the connection was closed, and the command may have run";
const NO_MEMORY =
  "UNKNOWN the console's calls hold too much memory at this node, and the command may have run: try again";
const NO_NODE = "ERR the cluster has no such node: choose another one";
const USER_GONE = "NOAUTH the user has been deleted: log in again";
/** The limits are checked after each piece of this size, since another node's reply arrives as a whole. */
const PIECE_BYTES = 256 * 1024;
/** Tells the console's commands from those of programs in the slow log. */
const CLIENT_NAME = "dkv-console";
const MINUS = 0x2d;

export interface ConsoleCaller {
  readonly server: Server;
  readonly user: User;
  readonly address: string;
  readonly port: number;
  readonly signal: AbortSignal;
  /** Undefined for runs that outlast their call. */
  readonly share: CallShare | undefined;
  isStopping(): boolean;
}

interface ReplyReader<Reply> {
  readonly replies: Reply[];
  readonly keptBytes: number;
  /** For the replies of the whole call. */
  readonly bytesMax: number;
  push(chunk: Buffer): void;
}

class EncodedReplies implements ReplyReader<Buffer> {
  readonly replies: Buffer[] = [];
  readonly bytesMax = ENCODED_BYTES_MAX;
  keptBytes = 0;
  readonly #splitter = new ReplySplitter((reply) => void this.replies.push(reply));

  push(chunk: Buffer): void {
    this.keptBytes += chunk.length;
    this.#splitter.push(chunk);
  }
}

/** The bytes of the replies to a run's commands. They end early if the connection does. */
interface Exchange {
  readonly chunks: AsyncIterator<Buffer, string | undefined>;
  close(): void;
}

export function requestOf(words: readonly string[], request = new Request()): Request {
  request.reserve(words.length);
  request.count = words.length;
  request.bytes = Buffer.from(words.join(""), "latin1");
  let at = 0;
  for (const [index, { length }] of words.entries()) {
    request.starts[index] = at;
    at += length;
    request.ends[index] = at;
  }
  return request;
}

const encodeAll = (commands: ConsoleCommands) =>
  Buffer.from(commands.map(encodeLatin1).join(""), "latin1");

/** Returns why the console does not run the command; undefined if it does. */
function whyImpossible(spec: CommandSpec, request: Request, isAtNode: boolean): string | undefined {
  if (spec.needsOwnConnection) return "needs a connection that stays open: use dkv cli";
  if (!isAtNode) return undefined;
  if (mayWait(spec, request))
    return "may wait, which is not possible at a chosen node: choose none";
  const isImpossible = spec.changesConnection || spec.trustsNodes;
  return isImpossible ? "is not possible at a chosen node: choose none" : undefined;
}

export class CommandRunner {
  readonly #caller: ConsoleCaller;
  #replyBytes = 0;

  constructor(caller: ConsoleCaller) {
    this.#caller = caller;
  }

  run(commands: ConsoleCommands, options: RunOptions = {}): Promise<ConsoleReply[]> {
    const decoder = new ReplyDecoder(options);
    return this.#run<ConsoleReply>(commands, options, decoder, (error) => ({ error }));
  }

  runEncoded(commands: ConsoleCommands, options: RunOptions = {}): Promise<Buffer[]> {
    const encode = (error: string) => Buffer.from(`-${error}\r\n`, "latin1");
    return this.#run(commands, options, new EncodedReplies(), encode);
  }

  async #run<Reply>(
    commands: ConsoleCommands,
    { nodeId, database = 0, timeoutMs }: RunOptions,
    reader: ReplyReader<Reply>,
    errorOf: (error: string) => Reply,
  ): Promise<Reply[]> {
    const { context } = this.#caller.server;
    const isAtNode = nodeId !== undefined && context.cluster !== undefined;
    const reused = new Request();
    for (const words of commands) this.#check(requestOf(words, reused), isAtNode);
    const exchange = this.#open(nodeId, commands, database);
    const limitMs = Math.min(timeoutMs ?? (isAtNode ? NODE_MS : RUN_MS_MAX), RUN_MS_MAX);
    const error =
      typeof exchange === "string"
        ? exchange
        : await this.#read(exchange, reader, commands.length, limitMs);
    return commands.map((_, at) =>
      at < reader.replies.length ? reader.replies[at]! : errorOf(error ?? CUT_OFF),
    );
  }

  #check(given: Request, isAtNode: boolean): void {
    if (given.count === 0) throw new ConsoleError(400, "ERR a command has no words");
    const request = this.#caller.server.context.commandNames.restore(given);
    const spec = request && commandOf(request);
    const reason = spec && whyImpossible(spec, request!, isAtNode);
    if (reason === undefined) return;
    const name = spec!.name.replace("|", " ").toUpperCase();
    throw new ConsoleError(400, `ERR ${name} ${reason}`);
  }

  /** Reads until `count` replies have come. Returns the error for those that have not. */
  async #read(
    exchange: Exchange,
    reader: ReplyReader<unknown>,
    count: number,
    limitMs: number,
  ): Promise<string | undefined> {
    const { server, signal } = this.#caller;
    // Why not Promise.race() with one promise for the end: that promise would keep every chunk.
    let step = Promise.withResolvers<IteratorResult<Buffer, string | undefined>>();
    let ending = signal.aborted ? CUT_OFF : undefined;
    const end = (value: string) => {
      ending = value;
      step.resolve({ done: true, value });
    };
    const late = `UNKNOWN no reply within ${limitMs / 1000} s, and the command may still run`;
    const timer = server.context.clock.after(limitMs, () => end(late));
    const onAbort = () => end(CUT_OFF);
    signal.addEventListener("abort", onAbort);
    try {
      while (reader.replies.length < count && ending === undefined) {
        step = Promise.withResolvers();
        exchange.chunks.next().then(step.resolve, step.reject);
        const next = await step.promise;
        if (next.done === true) return next.value;
        ending = this.#decode(reader, next.value) ?? ending;
      }
      return ending;
    } finally {
      timer.cancel();
      signal.removeEventListener("abort", onAbort);
      exchange.close();
    }
  }

  /** Returns the error for the remaining commands if the replies take too much memory. */
  #decode(reader: ReplyReader<unknown>, chunk: Buffer): string | undefined {
    for (let at = 0; at < chunk.length; at += PIECE_BYTES) {
      const { keptBytes, replies, bytesMax } = reader;
      const before = replies.length;
      reader.push(chunk.subarray(at, at + PIECE_BYTES));
      this.#replyBytes += reader.keptBytes - keptBytes;
      const hasRoom = this.#caller.share?.add(reader.keptBytes - keptBytes) ?? true;
      if (hasRoom && this.#replyBytes <= bytesMax) continue;
      replies.length = before;
      return this.#replyBytes > bytesMax
        ? `UNKNOWN the replies are longer than the ${bytesMax >> 20} MiB that the console takes, and the command may have run: ask for less, or use dkv cli`
        : NO_MEMORY;
    }
    return undefined;
  }

  /** Returns the user with its present rights, or the error if no further command may begin. */
  #presentUser(): User | string {
    const { server, user, isStopping } = this.#caller;
    if (isStopping()) return STOPPING;
    return server.context.users.named(user.name) ?? USER_GONE;
  }

  /** Returns the error for all commands if they cannot be sent. */
  #open(nodeId: string | undefined, commands: ConsoleCommands, database: number) {
    const { cluster, runId } = this.#caller.server.context;
    const user = this.#presentUser();
    if (typeof user === "string") return user;
    if (nodeId !== undefined && cluster !== undefined)
      return this.#openAt(nodeId, user, commands, database);
    // A server by itself is its only node.
    return (nodeId ?? runId) === runId ? this.#openHere(user, commands, database) : NO_NODE;
  }

  #openHere(user: User, commands: ConsoleCommands, database: number): Exchange {
    const { server, address, port } = this.#caller;
    const client = server.localClient(user, address, port, () => undefined);
    client.setName(CLIENT_NAME);
    async function* chunks() {
      if (database !== 0) {
        // The commands must not run in another database if this fails.
        await client.send(encodeAll([["SELECT", `${database}`]]));
        const reply = await client.read();
        if (reply === undefined) return undefined;
        if (reply[0] === MINUS) return reply.toString("latin1", 1).trimEnd();
      }
      // The session may take the rest only after replies have been read.
      void client.send(encodeAll(commands));
      for (let chunk = await client.read(); chunk !== undefined; chunk = await client.read())
        yield chunk;
      return undefined;
    }
    return { chunks: chunks(), close: () => client.close() };
  }

  #openAt(
    nodeId: string,
    user: User,
    commands: ConsoleCommands,
    database: number,
  ): Exchange | string {
    const { server, address, port } = this.#caller;
    const { context } = server;
    const { nodes, spares } = context.cluster!.topology.value;
    const to = [...nodes, ...spares].find(({ id }) => id === nodeId);
    if (to === undefined) return NO_NODE;
    if (database !== 0) {
      if (shardedCluster(context) !== undefined) return "ERR SELECT is not allowed in cluster mode";
      if (database >= context.config.get("databases")) return "ERR DB index is out of range";
      if (!user.mayCall(commandNamed("select")!))
        return "NOPERM this user has no permissions to run the 'select' command";
    }
    const visit = server.nodeVisit({
      to,
      database,
      address: `${address}:${port}`,
      name: CLIENT_NAME,
    });
    const presentUser = () => this.#presentUser();
    let isWaiting = false;
    async function* chunks() {
      for (const words of commands) {
        const present = presentUser();
        if (typeof present === "string") return present;
        isWaiting = true;
        const reply = await visit.run(requestOf(words), present);
        isWaiting = false;
        yield reply;
      }
      return undefined;
    }
    return { chunks: chunks(), close: () => (isWaiting ? visit.close() : undefined) };
  }
}
