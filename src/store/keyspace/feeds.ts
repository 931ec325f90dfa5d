/**
 * A feed applies the commands of another server, long after that has run them. `SET k 5 PXAT t`, `INCR k`, `PERSIST k` has to leave 6,
 * whatever the time is. So while a store has a source:
 *
 *   - nothing has expired for the feed's commands (Store.expiryMs); the source sends its own DEL
 *   - clients do not see expired keys, and nothing removes them
 *   - no key is evicted, and no slot moves
 *
 * A source's mark is written in the unit of its commands. After a crash or a failover it tells exactly which have been applied.
 */

import { RecordType } from "../../base/record/record.ts";
import { Refusal } from "../../base/reply-errors.ts";
import { SYSTEM_DATABASE } from "../../base/slots/database.ts";
import { FEEDS_KEY, type FeedSource, type FeedSources } from "../log/feed-sources.ts";
import type { SlotMoves } from "../log/slot-moves.ts";
import type { Records } from "../records/records.ts";

/** Each mark writes all of them again. This is enough for some 500 shards. */
const RECORD_BYTES_MAX = 64 * 1024;
const TOO_MANY = new Refusal(
  `ERR the names and marks of all feeds have at most ${RECORD_BYTES_MAX} bytes: end some by FEED CLOSE`,
);
export const NO_SUCH_FEED = new Refusal(
  "ERR no such feed: FEED CLOSE or REPLICAOF NO ONE has ended it",
);
const SLOTS_MOVE = new Refusal("ERR slots are moving: wait until CLUSTER MOVES is empty");

/** The methods work within the open unit. No key is selected afterwards. */
export class Feeds {
  /** As of the last unit, committed or not. */
  readonly sources: Readonly<Omit<FeedSources, "set" | "read">>;
  readonly #sources: FeedSources;
  readonly #records: Records;
  readonly #moves: SlotMoves;

  constructor(sources: FeedSources, records: Records, moves: SlotMoves) {
    this.sources = sources;
    this.#sources = sources;
    this.#records = records;
    this.#moves = moves;
  }

  /** The reply waits for the frame that has the result. */
  list(): readonly FeedSource[] {
    this.#records.tagNewest();
    return this.#sources.all;
  }

  /** Undefined if there is no such source. */
  markOf(name: string): string | undefined {
    return this.list().find((source) => source.name === name)?.mark;
  }

  /** Adds a source, unless it is there. Returns its mark. */
  open(name: string, isReadOnly: boolean): string {
    const all = this.list();
    const known = all.find((source) => source.name === name);
    if (known?.isReadOnly === isReadOnly) return known.mark;
    if (this.#moves.areSomeMoving) throw SLOTS_MOVE;
    const mark = known?.mark ?? "";
    this.#write([
      ...all.filter((source) => source !== known),
      { ...known, name, mark, isReadOnly },
    ]);
    return mark;
  }

  /** Throws NO_SUCH_FEED if the source has been closed. */
  change(name: string, fields: Partial<FeedSource>): void {
    if (this.markOf(name) === undefined) throw NO_SUCH_FEED;
    this.#write(
      this.#sources.all.map((each) => (each.name === name ? { ...each, ...fields } : each)),
    );
  }

  /** Returns false if there is no such source. */
  close(name: string): boolean {
    if (this.markOf(name) === undefined) return false;
    this.#write(this.#sources.all.filter((source) => source.name !== name));
    return true;
  }

  #write(all: readonly FeedSource[]): void {
    const records = this.#records;
    const value = Buffer.from(JSON.stringify(all), "latin1");
    if (value.length > RECORD_BYTES_MAX) throw TOO_MANY;
    const { space } = records;
    const before = this.#sources.all;
    records.space = SYSTEM_DATABASE;
    records.select(FEEDS_KEY.bytes, 0, FEEDS_KEY.bytes.length);
    records.append(RecordType.VALUE, 0, value, 0, value.length, 0);
    records.space = space;
    this.#sources.set(all);
    records.addUndo(() => this.#sources.set(before));
  }
}
