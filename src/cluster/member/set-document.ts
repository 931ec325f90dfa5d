/**
 * The document of one replica set: its members read, watch and write it here, through the Coordinator.
 *
 * Each read sets the watch again. So after the first read, a member hears of every change while the connection lasts, and of
 * changes in between when the connection returns. Outcomes are passed on as they are; the core resolves unknown ones.
 *
 * A missing document has either been removed or been lost. This class cannot tell which.
 */
import type { Logger } from "../../base/logger.ts";
import type { Coordinator, WriteOutcome } from "../coordination/coordinator.ts";
import {
  DocumentError,
  type ReplicaSetDocument,
  replicaSetDocument,
} from "../coordination/documents.ts";
import { setPath } from "../coordination/paths.ts";
import type { DocumentWriteResult } from "../replication/event.ts";

export type MemberCoordinator = Pick<Coordinator, "session" | "read" | "write">;

export interface SetDocumentEvents {
  onDocument(document: ReplicaSetDocument, version: number): void;
  onMissing(): void;
  onWritten(request: number, result: DocumentWriteResult, version: number): void;
}

export class SetDocument {
  readonly #coordinator: MemberCoordinator;
  readonly #path: string;
  readonly #logger: Logger;
  readonly #events: SetDocumentEvents;
  #isReading = false;
  #isChanged = false;
  #isStopped = false;
  /** The last error about a document that cannot be parsed, so that it is logged only once. */
  #complaint = "";

  constructor(
    coordinator: MemberCoordinator,
    setId: string,
    logger: Logger,
    events: SetDocumentEvents,
  ) {
    this.#coordinator = coordinator;
    this.#path = setPath(setId);
    this.#logger = logger;
    this.#events = events;
  }

  /** Reads the document. Only one read runs at a time; a change during it causes another read. */
  read(): void {
    if (this.#isReading) this.#isChanged = true;
    else if (!this.#isStopped) void this.#readAll();
  }

  async write(request: number, document: ReplicaSetDocument, version: number): Promise<void> {
    const data = replicaSetDocument.encode(document);
    const outcome = await this.#coordinator.write(this.#path, data, version);
    if (this.#isStopped) return;
    this.#events.onWritten(request, resultOf(outcome), outcome.kind === "ok" ? outcome.version : 0);
  }

  stop(): void {
    this.#isStopped = true;
  }

  readonly #onChange = (): void => this.read();

  async #readAll(): Promise<void> {
    this.#isReading = true;
    do {
      this.#isChanged = false;
      const outcome = await this.#coordinator.read(this.#path, { onChange: this.#onChange });
      if (this.#isStopped) return;
      if (outcome.kind === "ok") this.#onRead(outcome.data, outcome.version);
      if (outcome.kind === "missing") this.#events.onMissing();
    } while (this.#isChanged);
    this.#isReading = false;
  }

  #onRead(data: Uint8Array, version: number): void {
    let document: ReplicaSetDocument;
    try {
      document = replicaSetDocument.parse(this.#path, data);
    } catch (error) {
      if (!(error instanceof DocumentError)) throw error;
      if (error.message !== this.#complaint)
        this.#logger.error({ error }, "document not understood");
      this.#complaint = error.message;
      return;
    }
    this.#events.onDocument(document, version);
  }
}

function resultOf(outcome: WriteOutcome): DocumentWriteResult {
  return outcome.kind;
}
