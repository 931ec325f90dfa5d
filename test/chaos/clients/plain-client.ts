/** Clients of a plain cluster, whose keys are in several databases. */
import type { ReplyValue } from "../../support/raw-connection.ts";
import { DATABASES, databaseOf } from "../workload.ts";
import type { ClusterClient } from "./cluster-client.ts";
import { type Address, RespSocket } from "./resp-socket.ts";

/** Short, so that the raw client soon finds the one node that a cut has left it. */
const RAW_CONNECT_MS_MAX = 300;

function databaseFor(words: readonly string[]): number {
  return databaseOf(words[words[0] === "MSETEX" ? 2 : 1]!);
}

/** Joins one client of a library for each database. */
export function byDatabase(open: (database: number) => ClusterClient): ClusterClient {
  const clients = DATABASES.map((database) => open(database));
  return {
    call: (words, notes) => clients[DATABASES.indexOf(databaseFor(words))]!.call(words, notes),
    differingKeys: async () =>
      (await Promise.all(clients.map((client) => client.differingKeys?.() ?? []))).flat(),
    close() {
      for (const client of clients) client.close();
    },
  };
}

/** Reads that make a forwarded run with the next command. The error of the second one splits the run. */
const COMPANIONS = [
  ["STRLEN", "absent"],
  ["GETBIT", "absent", "no offset"],
];

/** One connection to any node, with SELECT and a companion in a pipeline before each command. One call at a time. */
export class RawPlainClient implements ClusterClient {
  readonly #anyNode: () => Address;
  readonly #timeoutMs: number;
  #socket: RespSocket | undefined;
  #callCount = 0;

  constructor(anyNode: () => Address, timeoutMs: number) {
    this.#anyNode = anyNode;
    this.#timeoutMs = timeoutMs;
  }

  async call(words: readonly string[]): Promise<ReplyValue> {
    if (this.#socket === undefined || this.#socket.isClosed)
      this.#socket = await RespSocket.open(this.#anyNode(), this.#timeoutMs, RAW_CONNECT_MS_MAX);
    const socket = this.#socket;
    const select = ["SELECT", `${databaseFor(words)}`];
    const companion = COMPANIONS[this.#callCount++ % COMPANIONS.length]!;
    const [selected, , reply] = await socket.callAll([select, companion, words]);
    const isError = typeof reply === "string" && reply.startsWith("-");
    if (!isError && selected === "OK") return reply!;
    // A node that refuses may continue to refuse: the next command asks another one.
    socket.close();
    throw new Error(isError ? reply.slice(1) : "the command has run without its SELECT");
  }

  close(): void {
    this.#socket?.close();
  }
}
