/**
 * ioredis, which sends again what a broken connection has left without a reply. Each command is watched on its way to the
 * sockets, so that only the writes that were really sent again may take effect twice.
 */
import { type Cluster, Command, type Redis } from "ioredis";
import type { ReplyValue } from "../../support/raw-connection.ts";
import type { CallNotes, ClusterClient } from "./cluster-client.ts";
import { isRefusal } from "./outcome.ts";

export class IoredisClient implements ClusterClient {
  readonly #client: Redis | Cluster;
  readonly #Command: typeof Command;

  /** `ownCommand`: the class of the client's version. */
  constructor(client: Redis | Cluster, ownCommand = Command) {
    this.#client = client;
    this.#Command = ownCommand;
    // ioredis only reports a SELECT that fails while it connects, as with BUSY, and then uses database 0. It does so with Redis, too.
    client.on("error", (error: Error & { command?: { name: string } }) => {
      if (error.command?.name === "select") client.disconnect(true);
    });
  }

  call([name, ...rest]: readonly string[], notes: CallNotes): Promise<ReplyValue> {
    const command = new this.#Command(name!.toLowerCase(), rest, { replyEncoding: "utf8" });
    let mayHaveRun = false;
    const toWritable = command.toWritable.bind(command);
    command.toWritable = (socket) => {
      if (mayHaveRun) notes.onResend();
      mayHaveRun = true;
      notes.readonlyAt = this.#readonlyHostOf(socket);
      return toWritable(socket);
    };
    this.#client.sendCommand(command);
    // The cluster client has just put its retries here.
    const { reject } = command;
    command.reject = (error) => {
      if (error.name === "ReplyError" && isRefusal(error.message)) mayHaveRun = false;
      reject.call(command, error);
    };
    return command.promise as Promise<ReplyValue>;
  }

  close(): void {
    this.#client.disconnect();
  }

  #readonlyHostOf(socket: object): string | undefined {
    if (!("nodes" in this.#client)) return undefined;
    const options = this.#client.nodes().find(({ stream }) => stream === socket)?.options;
    return options?.readOnly === true ? options.host : undefined;
  }
}
