/**
 * A client of a whole cluster: it asks where it was last sent, and goes where MOVED tells it. Connections stay open, one
 * for each node.
 *
 * From WATCH or MULTI on it stays where it is until the transaction has ended, and MOVED is an answer: another node knows
 * nothing of the transaction, and would carry the command out at once.
 */

import type { Words } from "../../resp/request-encoder.ts";
import { ToolError } from "../tool-error.ts";
import {
  type ClientOptions,
  errorOf,
  formatAddress,
  openAny,
  RespClient,
  type ServerAddress,
} from "./resp-client.ts";

const REDIRECTS_MAX = 5;
/** An IPv6 address stands in brackets. */
const MOVED = /^MOVED (\d+) \[?([^\]]*?)\]?:(\d+)$/;

const BEGINNINGS = ["WATCH", "MULTI"];
const ENDS = ["UNWATCH", "DISCARD", "RESET"];
const QUEUED = Buffer.from("+QUEUED\r\n");

export interface Redirect {
  readonly slot: string;
  readonly address: ServerAddress;
}

function textOfWord(word: string | Uint8Array): string {
  return typeof word === "string" ? word : Buffer.from(word).toString();
}

/** Whether a connection that has answered `name` so has an open WATCH or MULTI; `isBound`: it had one before. */
function isBoundAfter(name: string, reply: Buffer, isBound: boolean): boolean {
  const error = errorOf(reply);
  // Whatever EXEC answers ends the transaction, unless there was none.
  if (name === "EXEC") return isBound && error?.startsWith("ERR ") === true;
  if (error !== undefined || reply.equals(QUEUED)) return isBound;
  return BEGINNINGS.includes(name) || (isBound && !ENDS.includes(name));
}

/** What HELLO protocol [AUTH user password] [SETNAME name] has settled. */
function greetingOf(words: readonly string[]): Partial<ClientOptions> {
  const isNewProtocol = words[1] === "3";
  const at = words[2]?.toUpperCase() === "SETNAME" ? 4 : 2;
  return words[at]?.toUpperCase() === "AUTH"
    ? { isNewProtocol, user: words[at + 1]!, password: words[at + 2]! }
    : { isNewProtocol };
}

export class FollowingClient {
  #options: ClientOptions;
  readonly #clients = new Map<string, RespClient>();
  #current: RespClient;
  #isBound = false;

  private constructor(client: RespClient, options: ClientOptions) {
    this.#options = options;
    this.#current = client;
    this.#clients.set(formatAddress(client.address), client);
  }

  /** Begins at the first server that answers. Throws ToolError when none does. */
  static async open(
    addresses: readonly ServerAddress[],
    options: ClientOptions,
  ): Promise<FollowingClient> {
    return new FollowingClient(await openAny(addresses, options), options);
  }

  /** The node that is asked next. */
  get address(): ServerAddress {
    return this.#current.address;
  }

  get database(): number {
    return this.#options.database ?? 0;
  }

  get connection(): RespClient {
    return this.#current;
  }

  get isConnected(): boolean {
    return !this.#current.isClosed;
  }

  /**
   * Connects again if the connection has been lost. Throws ToolError when the node does not answer; and once when a
   * transaction was open: what is asked next may have been meant for it.
   */
  async reconnect(): Promise<void> {
    if (this.isConnected) return;
    if (this.#isBound) {
      this.#isBound = false;
      const problem = `${formatAddress(this.address)} has closed the connection`;
      throw new ToolError(problem, { hint: "The transaction is gone with it." });
    }
    await this.connect(this.address);
  }

  /**
   * The reply of whoever has answered; `onRedirect` hears of each node on the way there. Throws ToolError when the
   * connection is lost: nothing is asked twice, since it may have been done.
   */
  async request(words: Words, onRedirect: (to: Redirect) => void = () => undefined) {
    try {
      const reply = await this.#follow(words, onRedirect);
      this.#learn(words, reply);
      return reply;
    } catch (error) {
      if (!this.isConnected) this.#isBound = false;
      throw error;
    }
  }

  async #follow(words: Words, onRedirect: (to: Redirect) => void): Promise<Buffer> {
    let reply = await this.#current.request(words);
    for (let count = 0; count < REDIRECTS_MAX && !this.#isBound; count++) {
      const match = MOVED.exec(errorOf(reply) ?? "");
      if (match === null) break;
      const address = { host: match[2] || this.address.host, port: Number(match[3]) };
      onRedirect({ slot: match[1]!, address });
      await this.connect(address);
      reply = await this.#current.request(words);
    }
    return reply;
  }

  /** Keeps what decides where and how the next one is asked. */
  #learn(words: Words, reply: Buffer): void {
    const name = textOfWord(words[0]!).toUpperCase();
    this.#isBound = isBoundAfter(name, reply, this.#isBound);
    // Every other connection needs it, too.
    if (errorOf(reply) !== undefined || reply.equals(QUEUED)) return;
    if (name === "SELECT")
      this.#options = { ...this.#options, database: Number(textOfWord(words[1]!)) };
    if (name === "RESET") this.#options = { ...this.#options, database: 0 };
    if (name === "AUTH") {
      const user = words.length === 3 ? textOfWord(words[1]!) : undefined;
      this.#options = { ...this.#options, user, password: textOfWord(words.at(-1)!) };
    }
    if (name === "HELLO" && words.length > 1)
      this.#options = { ...this.#options, ...greetingOf(words.map(textOfWord)) };
  }

  /**
   * What the current node answers on a connection of its own, in RESP2: a question that the user has not asked is not
   * queued in the user's transaction.
   */
  async lookUp(words: Words): Promise<Buffer> {
    const client = await RespClient.open(this.address, { ...this.#options, isNewProtocol: false });
    try {
      return await client.request(words);
    } finally {
      client.close();
    }
  }

  /**
   * Asks that node from now on; a transaction that is open ends with its connection. Throws ToolError when the node does
   * not answer.
   */
  async connect(address: ServerAddress): Promise<void> {
    const name = formatAddress(address);
    const left = this.#isBound ? this.#current : undefined;
    let client = this.#clients.get(name);
    if (client === undefined || client.isClosed || client === left) {
      client = await RespClient.open(address, this.#options);
      this.#clients.set(name, client);
    }
    left?.close();
    this.#isBound = false;
    this.#current = client;
  }

  close(): void {
    for (const client of this.#clients.values()) client.close();
  }
}
