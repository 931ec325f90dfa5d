/**
 * The replica set's document as this member knows it, and its one open change.
 *
 * Documents change only by writes conditional on the version. A write's outcome may stay unknown (the connection
 * broke), and the write may even be applied later; so a change is open until its outcome is known:
 *
 *   1. propose      write the document on condition of version v
 *   2. ok           applied. unavailable, and no earlier attempt may have got through: refused
 *   3. else         read. A version beyond v: the change was applied if the document is the proposed one (claim id,
 *                   epoch, members), and never will be otherwise. Still v: write the same again, from 2
 *
 * Reads may be stale: a version older than known says nothing. Watches may miss a change: the document is read again
 * every refreshMs.
 */

import { assert } from "../../base/assert.ts";
import type { StepActions } from "./action.ts";
import type { DocumentWriteResult, SetState } from "./event.ts";
import type { ReplicationOptions } from "./options.ts";
import { isSameMembership } from "./quorum.ts";

export interface KnownDocument {
  readonly document: SetState;
  readonly version: number;
}

interface OpenChange {
  readonly document: SetState;
  readonly baseVersion: number;
  /** The attempt on its way; 0 when a read must tell. */
  request: number;
  /** An attempt's outcome is unknown: it may be applied now or later. */
  mayBeApplied: boolean;
}

/** "open" also when there was nothing to settle. */
export type ChangeOutcome = "open" | "applied" | "refused";

export class DocumentRegister {
  readonly #out: StepActions;
  readonly #options: ReplicationOptions;
  #known: KnownDocument | undefined;
  #change: OpenChange | undefined;
  #requests = 0;
  #isReachable = true;
  #lastReadMs = Number.NEGATIVE_INFINITY;

  constructor(out: StepActions, options: ReplicationOptions) {
    this.#out = out;
    this.#options = options;
  }

  get known(): KnownDocument | undefined {
    return this.#known;
  }

  get document(): SetState | undefined {
    return this.#known?.document;
  }

  /** The document that the open change would make. */
  get proposed(): SetState | undefined {
    return this.#change?.document;
  }

  /** Whether the document can be written, as far as the last attempt tells. If not, a read that succeeds ends that. */
  get isReachable(): boolean {
    return this.#isReachable;
  }

  /** REQUIRES: a known document, no open change. */
  propose(document: SetState): void {
    assert(this.#known !== undefined, "a change of an unknown document");
    assert(this.#change === undefined, "two changes of a document at once");
    this.#change = {
      document,
      baseVersion: this.#known.version,
      request: 0,
      mayBeApplied: false,
    };
    this.#write(this.#change);
  }

  /** Forgets the open change: whoever proposed it has stopped to care whether it is applied. */
  abandon(): void {
    // Nothing has been heard of it.
    if (this.#change !== undefined) this.#isReachable = false;
    this.#change = undefined;
  }

  /** Asks for the document, at most once per retryMs. */
  read(nowMs: number): void {
    if (nowMs - this.#lastReadMs < this.#options.retryMs) return;
    this.#lastReadMs = nowMs;
    this.#out.push({ type: "read-document" });
  }

  onDocument(document: SetState, version: number): ChangeOutcome {
    this.#isReachable = true;
    if (this.#known !== undefined && version < this.#known.version) return "open";
    this.#known = { document, version };
    const change = this.#change;
    if (change === undefined) return "open";
    if (version > change.baseVersion) {
      this.#change = undefined;
      return isApplied(change.document, document) ? "applied" : "refused";
    }
    if (change.request === 0) this.#write(change);
    return "open";
  }

  onWritten(
    request: number,
    result: DocumentWriteResult,
    version: number,
    nowMs: number,
  ): ChangeOutcome {
    const change = this.#change;
    if (change === undefined || change.request !== request) return "open";
    if (result === "ok") {
      assert(version > change.baseVersion, "a write that did not move the version");
      this.#change = undefined;
      if (this.#known === undefined || version >= this.#known.version)
        this.#known = { document: change.document, version };
      return "applied";
    }
    if (result === "unavailable") this.#isReachable = false;
    if (result === "unavailable" && !change.mayBeApplied) {
      this.#change = undefined;
      return "refused";
    }
    if (result === "unknown") change.mayBeApplied = true;
    change.request = 0;
    this.#lastReadMs = nowMs;
    this.#out.push({ type: "read-document" });
    return "open";
  }

  tick(nowMs: number): void {
    const isWanted = this.#known === undefined || this.#change?.request === 0 || !this.#isReachable;
    if (isWanted || nowMs - this.#lastReadMs > this.#options.refreshMs) this.read(nowMs);
  }

  #write(change: OpenChange): void {
    change.request = ++this.#requests;
    const { document, baseVersion: version } = change;
    this.#out.push({ type: "write-document", request: change.request, document, version });
  }
}

/** Whether `document`, read at a later version, has what `proposed` would have written. */
function isApplied(proposed: SetState, document: SetState): boolean {
  return (
    document.epoch === proposed.epoch &&
    document.claim === proposed.claim &&
    document.phase === proposed.phase &&
    isSameMembership(document, proposed)
  );
}
