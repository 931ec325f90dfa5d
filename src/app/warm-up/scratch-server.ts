/**
 * A server with a store in memory, and clients for it. It shares only the clock and the ring with the node.
 *
 * Compiled code is specific to the classes that it has seen. So this server has real sockets and files: socket pairs, which
 * no other process can reach, and anonymous files.
 */
import { FFIType } from "bun:ffi";
import type { Socket, SocketHandler } from "bun";
import { loadFunctions } from "../../base/c-library.ts";
import { AnonymousFiles } from "../../base/disk/anonymous-files.ts";
import { createLogger } from "../../base/logger.ts";
import { MemoryAccount } from "../../base/memory/memory-account.ts";
import { Config } from "../../config/config.ts";
import { TurnExecutor } from "../../lsm/worker/turn-executor.ts";
import { ReplyScanner } from "../../resp/reply-splitter.ts";
import { Server } from "../../server/server.ts";
import { openStore } from "../../store/open-store.ts";
import type { Store } from "../../store/store.ts";
import { divideMemory } from "../node/memory-plan.ts";
import { type NodeParts, serverOptions, storeOptions } from "../node/node-parts.ts";

export type SharedParts = Pick<
  NodeParts,
  "clock" | "config" | "host" | "processMemory" | "random" | "ring"
>;

const KIB = 1024;
/** Small enough that tables are written, and that their blocks do not all stay cached. */
const SEGMENT_BYTES = 512 * KIB;
const SEGMENT_COUNT = 4;
const CACHE_BYTES = 256 * KIB;
const STORE_RANDOM_BYTES = 24;
const AF_UNIX = 1;
/** SOCK_STREAM, SOCK_NONBLOCK and SOCK_CLOEXEC. */
const SOCKET_TYPE = 0x80801;
/** The directives that choose between paths of the common commands. */
const COPIED = [
  "appendfsync",
  "cluster-slot-hash",
  "engine-compression",
  "maxmemory-policy",
] as const;

function scratchParts(
  shared: SharedParts,
  fileSystem: AnonymousFiles,
  onFatal: (error: Error) => void,
): NodeParts {
  const { clock, host, processMemory, random, ring } = shared;
  const argv = COPIED.flatMap((name) => [`--${name}`, shared.config.get(name)]);
  const config = Config.load({
    argv: [...argv, "--maxmemory", `${shared.config.memoryBytes}`],
    environment: {},
  });
  const plan = divideMemory(config);
  return {
    config,
    logger: createLogger({ level: "nothing", file: "" }),
    clock,
    ring,
    fileSystem,
    directory: "/scratch",
    executor: new TurnExecutor(fileSystem, clock),
    plan: {
      ...plan,
      segmentBytes: SEGMENT_BYTES,
      segmentPoolBytes: SEGMENT_COUNT * SEGMENT_BYTES,
      tuning: { ...plan.tuning, cacheBytes: CACHE_BYTES, isMerging: false, partitions: 1 },
    },
    account: new MemoryAccount(config.memoryBytes),
    host,
    processMemory,
    random,
    onShutdown: () => undefined,
    onFatal,
  };
}

/** The runtime's types lack this form of connect(). */
function socketOf<Data>(fd: number, socket: SocketHandler<Data>): Promise<Socket> {
  return Bun.connect({ fd, socket } as unknown as Bun.UnixSocketOptions);
}

export class ScratchServer {
  readonly #files = new AnonymousFiles();
  readonly #parts: NodeParts;
  readonly #sockets: Socket[] = [];
  #store: Store | undefined = undefined;
  #server: Server | undefined = undefined;
  #awaitedCount = 0;
  #onAnswered: (() => void) | undefined = undefined;
  #failure: Error | undefined = undefined;

  constructor(shared: SharedParts) {
    this.#parts = scratchParts(shared, this.#files, (error) => this.#fail(error));
  }

  /** The caller calls close(), also if this fails. */
  async open(connectionCount: number): Promise<void> {
    const parts = this.#parts;
    const { store } = await openStore({
      ...storeOptions(parts),
      random: parts.random(STORE_RANDOM_BYTES),
      backup: undefined,
      onCommitted: () => this.#server?.onCommitted(),
    });
    this.#store = store;
    this.#server = new Server({
      ...serverOptions(parts),
      store,
      onInput: () => undefined,
    });
    await this.#connect(this.#server.socketHandler(), connectionCount);
  }

  /** Sends each list of requests on a connection of its own, and waits for all replies. Rejects if one is an error. */
  async exchange(pipelines: readonly (readonly string[])[]): Promise<void> {
    if (this.#failure !== undefined) throw this.#failure;
    await new Promise<void>((resolve) => {
      this.#onAnswered = resolve;
      for (const [index, requests] of pipelines.entries()) {
        const text = requests.join("");
        this.#awaitedCount += requests.length;
        if (this.#sockets[index]!.write(text) < text.length)
          this.#fail(new Error("a socket has no room for a request"));
      }
    });
    if (this.#failure !== undefined) throw this.#failure;
    if (this.#server!.context.statistics.errorReplies > 0) throw new Error("a command has failed");
  }

  async close(): Promise<void> {
    for (const socket of this.#sockets) socket.terminate();
    try {
      this.#server?.killSessions();
      await this.#server?.stop();
      await this.#store?.close();
    } finally {
      this.#files.removeAll();
    }
  }

  async #connect<Data>(handler: SocketHandler<Data>, count: number): Promise<void> {
    const { i32, ptr } = FFIType;
    const calls = loadFunctions({ socketpair: { args: [i32, i32, i32, ptr], returns: i32 } });
    const ends = new Int32Array(2);
    while (this.#sockets.length < count) {
      if (calls.socketpair(AF_UNIX, SOCKET_TYPE, 0, ends) !== 0)
        throw new Error("cannot create a pair of sockets");
      const scanner = new ReplyScanner();
      const client = await socketOf(ends[0]!, {
        data: (_, chunk) => this.#countReplies(scanner, chunk),
        close: () => this.#fail(new Error("a connection has ended")),
      });
      this.#sockets.push(client);
      await socketOf(ends[1]!, handler);
    }
  }

  #countReplies(scanner: ReplyScanner, chunk: Buffer): void {
    const end = chunk.length;
    for (let at = scanner.scan(chunk, 0, end); at >= 0; at = scanner.scan(chunk, at, end))
      if (--this.#awaitedCount === 0) this.#onAnswered?.();
  }

  #fail(error: Error): void {
    this.#failure ??= error;
    this.#onAnswered?.();
  }
}
