/** The parts of a store. openStore() makes them, and they belong to the store: only it and its indexes use them. */

import type { DerivedMemory } from "../base/memory/derived-memory.ts";
import type { HashSeed } from "../base/record/order-hash.ts";
import type { ApplyEntry } from "../base/record/patch.ts";
import type { SlotHash } from "../base/slots/slot.ts";
import type { Lsm } from "../lsm/lsm.ts";
import type { Memtable } from "../lsm/memtable/memtable.ts";
import type { Log } from "../wal/log.ts";
import type { KeptIdentity } from "./directory/identity.ts";
import type { CommitPipeline } from "./log/commit-pipeline.ts";
import type { DatabaseSpaces } from "./log/database-spaces.ts";
import type { FeedSources } from "./log/feed-sources.ts";
import type { KeyCounts } from "./log/key-counts.ts";
import type { Replay } from "./log/replay.ts";
import type { ReplicaLog } from "./log/replica-log.ts";
import type { Segments } from "./log/segments.ts";
import type { SlotMoves } from "./log/slot-moves.ts";
import type { WideUnits } from "./log/wide-units.ts";
import type { StoreOptions } from "./store-options.ts";

export interface StoreParts {
  readonly log: Log;
  readonly lsm: Lsm;
  readonly memtable: Memtable;
  readonly pipeline: CommitPipeline;
  readonly counts: KeyCounts;
  readonly segments: Segments;
  readonly derived: DerivedMemory;
  readonly wideUnits: WideUnits;
  readonly slotMoves: SlotMoves;
  readonly spaces: DatabaseSpaces;
  readonly feedSources: FeedSources;
  readonly replay: Replay;
  readonly applyEntry: ApplyEntry;
  readonly identity: KeptIdentity;
  readonly seed: HashSeed;
  readonly slotHash: SlotHash;
  readonly options: StoreOptions;
  /** Set if the store opened as a replica: takes the frames of another node. */
  readonly replica: ReplicaLog | undefined;
}
