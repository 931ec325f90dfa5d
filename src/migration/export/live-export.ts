/**
 * Sends the data of a running server to a client of SYNC, as an RDB between two marks.
 *
 *     \n \n \n …   $EOF:<mark>\r\n   the file   <mark>
 *
 * The protocol has no error within the file, so its first megabytes are held back: a failure until then is a reply. A later one ends
 * the connection before the second mark.
 */
import type { Clock } from "../../base/clock.ts";
import type { Logger } from "../../base/logger.ts";
import type { Client } from "../../execution/client.ts";
import type { CommandContext } from "../../execution/handler.ts";
import type { RdbSender } from "../../execution/other-servers.ts";
import { ExportError } from "./export-error.ts";
import { type RdbReceiver, type SnapshotExports, waitWhileWanted } from "./snapshot-export.ts";

const NEWLINE = Buffer.from("\n");
const NEWLINE_MS = 1000;
/** The longest wait for a client that does not read, as Redis's repl-timeout. */
const STALL_MS_MAX = 60_000;
const HELD_BYTES_MAX = 4 << 20;
const MARK_BYTES = 20;
const RUNNING = "ERR another client is getting an RDB: try again when it has finished";

export interface LiveExportParts {
  readonly exports: SnapshotExports;
  readonly clock: Clock;
  readonly logger: Logger;
  random(bytes: number): Uint8Array;
}

export class LiveExport implements RdbSender<CommandContext> {
  readonly #parts: LiveExportParts;
  #transfer: Transfer | undefined = undefined;

  constructor(parts: LiveExportParts) {
    this.#parts = parts;
  }

  async send(
    { client, server }: CommandContext,
    isFunctionsOnly: boolean,
  ): Promise<string | undefined> {
    const { exports, clock, logger } = this.#parts;
    // The command's unit is still open.
    await Promise.resolve();
    if (this.#transfer?.isWanted === true) return RUNNING;
    const transfer = new Transfer(this.#parts, client);
    this.#transfer = transfer;
    const { address } = client;
    logger.info({ address }, "a client gets an RDB");
    const ticker = clock.every(NEWLINE_MS, () => {
      if (transfer.isWanted && transfer.sentBytes === 0) client.sendUnasked(NEWLINE);
    });
    const problem = await exports.run(server, transfer, isFunctionsOnly);
    ticker.cancel();
    transfer.isOver = true;
    if (problem === undefined) {
      logger.info({ address, bytes: transfer.sentBytes }, "the client has got the RDB");
      client.isClosing = true;
    } else if (transfer.sentBytes > 0 || client.isClosing) client.kill();
    else
      return `ERR cannot export: ${Buffer.from(problem.replaceAll("\n", " ")).toString("latin1")}`;
    return undefined;
  }
}

/** One client's RDB. */
class Transfer implements RdbReceiver {
  readonly #clock: Clock;
  readonly #client: Client;
  readonly #mark: Buffer;
  readonly #held: Buffer[];
  #takenBytes = 0;
  isOver = false;
  /** Bytes from the first mark on. */
  sentBytes = 0;

  constructor({ clock, random }: LiveExportParts, client: Client) {
    this.#clock = clock;
    this.#client = client;
    this.#mark = Buffer.from(Buffer.from(random(MARK_BYTES)).toString("hex"));
    this.#held = [Buffer.from(`$EOF:${this.#mark}\r\n`)];
  }

  get isWanted(): boolean {
    return !this.isOver && !this.#client.isClosing && !this.#client.hasEnded;
  }

  async take(chunk: Buffer, signal?: AbortSignal): Promise<void> {
    this.#held.push(chunk);
    this.#takenBytes += chunk.length;
    if (this.#takenBytes > HELD_BYTES_MAX) await this.#send(this.#held.splice(0), signal);
  }

  async finish(signal?: AbortSignal): Promise<void> {
    await this.#send([...this.#held, this.#mark], signal);
    this.isOver = true;
  }

  async #send(pieces: readonly Buffer[], signal: AbortSignal | undefined): Promise<void> {
    const { outbox } = this.#client;
    const hasRoom = (): boolean => {
      signal?.throwIfAborted();
      return outbox.isEmpty || !outbox.isBlocked;
    };
    for (const piece of pieces) {
      if (!(await waitWhileWanted(this.#clock, this, hasRoom, STALL_MS_MAX)))
        throw new ExportError("the client has stopped reading");
      this.sentBytes += piece.length;
      this.#client.sendUnasked(piece);
      // Sends it now, so that `isBlocked` says whether the socket has taken it.
      this.#client.sendNow();
    }
  }
}
