/**
 * One connection of a simulated client: RESP over a simulated connection, some commands at a time.
 *
 * What comes back is told as clients have to take it: done, refused (it certainly had no effect and may be sent again), or
 * unknown. An error that no client should ever see is a failure of the simulation.
 *
 * It follows its database by the replies, as a library does, and sends SELECT only to change it.
 */

import { ReplySplitter } from "../../../src/resp/reply-splitter.ts";
import { encodeLatin1 } from "../../../src/resp/request-encoder.ts";
import { decodeReply, type ReplyValue } from "../../support/raw-connection.ts";
import type { Connection } from "../connection.ts";
import type { NetworkHost } from "../network.ts";
import type { Life } from "../process.ts";
import { type Answer, CLIENT_PORT } from "./cluster-protocol.ts";

export type Command = readonly string[];

export interface Reply {
  readonly outcome: "done" | "refused" | "unknown";
  /** If it was done. */
  readonly value: ReplyValue;
  /** Host to ask instead. */
  readonly movedTo: string | undefined;
  /** Which life of which node has answered by itself; undefined: it may have asked others. */
  readonly node: string | undefined;
  /** Its bytes, one character for each; undefined if none have come. */
  readonly text?: string;
}

export interface DoubtWatcher {
  /** Called when commands leave for `server`. The result is called once if the server tells that an outcome is unknown. */
  watch(server: NetworkHost, commands: readonly Command[]): (told: string) => void;
}

export interface LinkKind {
  /** It has sent READONLY. */
  readonly isReadonly: boolean;
  /** It has sent CLIENT READS STALE. */
  readonly isStale?: boolean;
  /** It has said which library it is: what is for another node is forwarded. */
  readonly isNamed: boolean;
  /** It has read the map of slots, so it is told of new writers even so. */
  readonly hasMap: boolean;
  /** It has another library than the links that read the map, so it never counts as a cluster client. */
  readonly isAlone?: boolean;
  /** True if disks are damaged on purpose. */
  readonly meetsDamage?: boolean | undefined;
  /** Errors that the mode of its cluster rules out. */
  readonly neverTold: RegExp | undefined;
  /** True if the caller judges errors: all but refusals and UNKNOWN count as done. */
  readonly takesErrors?: boolean;
  readonly doubts?: DoubtWatcher | undefined;
}

export const CONNECTION_END = "the end of its connection";
const UNKNOWN: Reply = { outcome: "unknown", value: null, movedTo: undefined, node: undefined };
const REFUSALS =
  /^-(MOVED|TRYAGAIN|CLUSTERDOWN|NOREPLICAS|MISCONF|CROSSSLOT|EXECABORT|OOM|READONLY|ERR two primaries|ERR the transaction is larger than|ERR a node of the cluster runs|ERR a member of a sorted set has) /;

export class ClientLink {
  readonly server: string;
  readonly #life: Life;
  readonly #timeoutMs: number;
  readonly #connection: Connection;
  readonly #kind: LinkKind;
  /** Replies to what it has said of itself. */
  #ignored = 0;
  /** Undefined after a SELECT whose outcome is not known. */
  #database: number | undefined = 0;
  #answer: Answer | undefined = undefined;
  /** As of the last whole answer. */
  #forwards = 0;
  #replies: Reply[] = [];
  #wanted = 0;
  #onDone: (() => void) | undefined = undefined;
  #onDoubt: ((told: string) => void) | undefined = undefined;

  constructor(life: Life, server: string, kind: LinkKind, timeoutMs: number) {
    this.server = server;
    this.#life = life;
    this.#kind = kind;
    this.#timeoutMs = timeoutMs;
    this.#connection = life.network.connect(life, server, CLIENT_PORT);
  }

  get isOpen(): boolean {
    return this.#connection.isOpen && !this.#connection.isClosed;
  }

  /** Whether it can be used. */
  open(): Promise<boolean> {
    const connection = this.#connection;
    const splitter = new ReplySplitter((bytes) => this.#onReply(bytes));
    return new Promise((resolve) => {
      const timer = this.#life.clock.after(this.#timeoutMs, () => {
        connection.abort();
        resolve(false);
      });
      connection.handlers = {
        onOpen: () => {
          timer.cancel();
          this.#introduce();
          resolve(true);
        },
        onMessage: (message) => {
          this.#answer = message as Answer;
          splitter.push(this.#answer.bytes);
        },
        onClose: (reason) => {
          timer.cancel();
          if (reason === "ended") this.#tellDoubt(CONNECTION_END);
          resolve(false);
          this.#end();
        },
      };
    });
  }

  abort(): void {
    this.#connection.abort();
  }

  /**
   * Sends all at once; a reply for each, "unknown" for those that do not come in time. One caller at a time. The commands
   * begin in `database`; by default in the one that the connection has.
   */
  async ask(commands: readonly Command[], database = this.#database): Promise<Reply[]> {
    const first = database === this.#database ? [] : [["SELECT", `${database}`]];
    const all = [...first, ...commands];
    const replies = await this.#exchange(all);
    this.#followSelects(all, replies);
    return replies.slice(first.length);
  }

  #followSelects(commands: readonly Command[], replies: readonly Reply[]): void {
    let queued: number | undefined;
    for (const [at, [name, argument]] of commands.entries()) {
      const { outcome, value } = replies[at]!;
      if (name === "SELECT" && value === "QUEUED") queued = Number(argument);
      else if (name === "SELECT") this.#database = value === "OK" ? Number(argument) : undefined;
      if (name !== "EXEC" || queued === undefined) continue;
      if (Array.isArray(value)) this.#database = queued;
      else if (outcome === "unknown") this.#database = undefined;
      queued = undefined;
    }
  }

  async #exchange(commands: readonly Command[]): Promise<Reply[]> {
    this.#replies = [];
    this.#wanted = commands.length;
    if (this.isOpen)
      this.#onDoubt = this.#kind.doubts?.watch(this.#connection.peer!.host, commands);
    await new Promise<void>((resolve) => {
      const timer = this.#life.clock.after(this.#timeoutMs, () => this.#end());
      this.#onDone = () => {
        timer.cancel();
        resolve();
      };
      if (!this.#send(commands)) this.#end();
    });
    const missing = this.#wanted - this.#replies.length;
    // What comes later would be taken for the reply to something else.
    if (missing > 0) this.abort();
    return [...this.#replies, ...Array.from({ length: missing }, () => UNKNOWN)];
  }

  #introduce(): void {
    const { isNamed, hasMap, isAlone, isReadonly, isStale } = this.#kind;
    const commands: Command[] = [
      ...(isNamed ? [["CLIENT", "SETINFO", "LIB-NAME", isAlone ? "alone" : "simulated"]] : []),
      ...(hasMap ? [["CLUSTER", "SLOTS"]] : []),
      ...(isReadonly ? [["READONLY"]] : []),
      ...(isStale ? [["CLIENT", "READS", "STALE"]] : []),
    ];
    this.#ignored = commands.length;
    if (commands.length > 0) this.#send(commands);
  }

  #send(commands: readonly Command[]): boolean {
    const bytes = Buffer.from(commands.map(encodeLatin1).join(""), "latin1");
    return this.#connection.send(bytes, bytes.length);
  }

  #onReply(bytes: Buffer): void {
    if (this.#ignored > 0) {
      this.#ignored--;
      return;
    }
    const [value] = decodeReply(bytes, 0);
    this.#replies.push({ ...this.#read(value), text: bytes.toString("latin1") });
    if (this.#replies.length === this.#wanted) this.#end();
  }

  #read(value: ReplyValue): Reply {
    const { node, forwards } = this.#answer!;
    const isOwn = forwards === this.#forwards;
    this.#forwards = forwards;
    const isError = typeof value === "string" && value.startsWith("-");
    if (!isError) {
      return { outcome: "done", value, movedTo: undefined, node: isOwn ? node : undefined };
    }
    if (this.#kind.meetsDamage && value.includes("on the disk is damaged")) return UNKNOWN;
    if (this.#kind.neverTold?.test(value)) throw new Error(`${this.server} answers ${value}`);
    if (value.startsWith("-UNKNOWN ")) {
      if (!value.includes("this read")) this.#tellDoubt(value);
      return UNKNOWN;
    }
    if (!REFUSALS.test(value)) {
      if (this.#kind.takesErrors)
        return { outcome: "done", value, movedTo: undefined, node: undefined };
      // Small segments log only short replies.
      if (value.startsWith("-ERR the command has run")) return UNKNOWN;
      throw new Error(`${this.server} answers ${value}`);
    }
    const movedTo = /^-MOVED \d+ (.+):\d+$/.exec(value)?.[1];
    return { outcome: "refused", value: null, movedTo, node: undefined };
  }

  #tellDoubt(told: string): void {
    this.#onDoubt?.(told);
    this.#onDoubt = undefined;
  }

  #end(): void {
    const onDone = this.#onDone;
    this.#onDone = this.#onDoubt = undefined;
    onDone?.();
  }
}
