/**
 * Bugs that the scenario "cluster" must find, beyond those of the core alone, which the abstract cluster looks for
 * (test/cluster/replication/planted-bugs.ts). `theme`: where it is looked for.
 */

import type { ClusterMode } from "../../../src/cluster/current-topology.ts";
import type { SourceBug } from "../planted-source.ts";
import {
  type AnyFaultKind,
  type ClusterSwarm,
  withBusySlot,
  withReplicaReads,
  withSlowMoves,
} from "./cluster-swarm.ts";
import { withSickDisks } from "./sick-disks.ts";
import { withSmallDisks } from "./small-disks.ts";

export interface ClusterBug extends SourceBug {
  readonly theme?: AnyFaultKind;
  readonly mode?: ClusterMode;
  readonly hasFeed?: true;
  /** The complaint of the check that has to find it; by default any. */
  readonly shownBy?: RegExp;
  /** Changes each seed to the kind in which it shows. */
  readonly adjust?: (swarm: ClusterSwarm) => ClusterSwarm;
  /** Takes more than the seeds of an ordinary test. */
  readonly isRare?: true;
}

/** The complaints of the history about a read that is too old. */
const OLD_READ = /goes back|comes back|no order of these/;

export const CLUSTER_BUGS: readonly ClusterBug[] = [
  {
    name: "a node heals from a corrupt one",
    file: "src/cluster/checkpoints/renewal.ts",
    correct: "if (this.#health.isCorrupt) this.#wanted = undefined;",
    wrong: "",
    shownBy: /while no member was sound/,
    adjust: (swarm) => withSickDisks(swarm, []),
  },
  {
    name: "one failed read makes a replica store a key as lost",
    file: "src/store/log/patch-replay.ts",
    correct: "return this.#findAgain();",
    wrong: "this.#isDamaged = true;\nreturn false;",
    shownBy: /though the disks that are left/,
    adjust: (swarm) => withSickDisks(swarm, ["patch"]),
  },
  {
    name: "a replica does not wait for a base that two reads have not given",
    file: "src/store/log/patch-replay.ts",
    correct: "if (givesUp(error)) this.#isDamaged = true;",
    wrong: "if (givesUp(error) || true) this.#isDamaged = true;",
    shownBy: /though the disks that are left/,
    adjust: (swarm) => withSickDisks(swarm, ["patch"]),
  },
  {
    name: "a node drops a copy that its set counts on",
    file: "src/cluster/checkpoints/checkpoint-receiver.ts",
    correct: " && this.#options.mayDropData(offer.epoch)",
    wrong: "",
    shownBy: /has dropped a copy/,
    adjust: withSmallDisks,
  },
  {
    name: "the log for an absent node does not give way",
    file: "src/store/upkeep/disk-space.ts",
    correct: `this.#limitLog("nodes", nodesLine, Math.max(fewBytes, lastBytes));`,
    wrong: "",
    shownBy: /has filled its disk|MISCONF/,
    adjust: withSmallDisks,
  },
  {
    name: "a read at a replica joins a question that has left",
    seed: 12,
    file: "src/routing/reads/read-questions.ts",
    correct: "if (this.#open !== undefined) return this.#open;",
    wrong: "if (this.#open ?? this.#asked[0]) return this.#open ?? this.#asked[0];",
    theme: "slow link",
    shownBy: OLD_READ,
    adjust: withReplicaReads,
  },
  {
    name: "a writer confirms a replica's reads without a lease",
    seed: 7,
    file: "src/routing/reads/read-answers.ts",
    correct: "const round = isConfirmed ? this.#authority.roundOfReads() : 0;",
    wrong: "const round = 0;",
    theme: "cut off",
    shownBy: OLD_READ,
    adjust: withReplicaReads,
  },
  {
    name: "a read at a replica runs before the index is applied",
    seed: 2,
    file: "src/routing/reads/read-questions.ts",
    correct: "({ index }) => index <= applied",
    wrong: "({ index }) => Number.isFinite(index)",
    theme: "slow link",
    shownBy: OLD_READ,
    adjust: withReplicaReads,
  },
  {
    name: "a read at a replica ignores the writer's clock",
    file: "src/routing/reads/read-questions.ts",
    correct: "question.clockMs = clockMs;",
    wrong: "question.clockMs = 0;",
    theme: "slow link",
    shownBy: /outlives its time/,
    adjust: withReplicaReads,
  },
  {
    name: "a read is answered without a lease",
    file: "src/execution/node-authority.ts",
    correct: "if (!this.#needsRound) return 0;",
    wrong: "if (!this.#options.confirmsAllReads()) return 0;",
    theme: "cut off",
    isRare: true,
  },
  {
    name: "replies do not wait for the commit",
    file: "src/server/outbox.ts",
    correct: "const isSure = tag <= passed.committed && round <= passed.confirmed;",
    wrong: "const isSure = round <= passed.confirmed;",
  },
  {
    name: "a node answers for slots of other sets",
    file: "src/routing/cluster-router.ts",
    correct: "if (set?.writer?.id === this.#node.id) return this.#here(client, slot);",
    wrong: "if (this.#isWriter) return this.#here(client, slot);",
  },
  {
    name: "an EXEC that has to wait forgets that its watch is broken",
    file: "src/routing/cluster-router.ts",
    correct: "if (client.watchedKeys.size > 0) return VOID;",
    wrong: `if (client.watchedKeys.size > 0) {
      client.watchedKeys.clear();
      client.isWatchBroken = true;
      return undefined;
    }`,
    theme: "pause",
    isRare: true,
  },
  {
    name: "a WATCH of a slot without a writer watches nothing, and EXEC runs",
    file: "src/routing/cluster-router.ts",
    correct: `    const watch = routing?.watch;
    if (watch !== undefined && !watch.isAt(set))`,
    wrong: `    const watch = routing?.watch?.set?.writer === undefined ? undefined : routing.watch;
    if (watch !== undefined && !watch.isAt(set))`,
    theme: "kill",
    isRare: true,
  },
  {
    name: "a replica answers a READONLY connection what is watched at the writer",
    file: "src/routing/reads/replica-reads.ts",
    correct: "if (routing?.watch?.slot === slot) return false;",
    wrong: "",
    isRare: true,
  },
  {
    name: "a second WATCH hides that the first one ended with its link",
    file: "src/routing/forward-unit.ts",
    correct: "watch.link ??= link;",
    wrong: "watch.link = link;",
    theme: "reset",
    isRare: true,
  },
  {
    name: "a replica's time is its own clock's",
    file: "src/store/store.ts",
    correct: "this.nowMs = this.#replica?.clockMs ?? this.#parts.pipeline.time.nowMs();",
    wrong: "this.nowMs = this.#parts.options.clock.wallMs();",
    theme: "clock jump",
    isRare: true,
  },
  {
    name: "frames are applied before they are committed",
    seed: 2,
    file: "src/store/log/replica-log.ts",
    correct: "this.#waiting.push({ segment, start: start + FRAME_HEADER_BYTES, end, fields });",
    wrong: `this.#waiting.push({ segment, start: start + FRAME_HEADER_BYTES, end, fields });
    this.#apply(fields.index);`,
  },
  {
    name: "a failed sync is taken for done, as trying it again would be",
    file: "src/store/log/commit-pipeline.ts",
    correct: `      (error: Error) => {
        void this.#syncs.splice(this.#syncs.indexOf(sync), 1);
        this.#fail(error);`,
    wrong: `      () => {
        void this.#syncs.splice(this.#syncs.indexOf(sync), 1);
        this.#log.durableIndex = this.#log.writtenIndex;
        this.#replicator.onDurable(this.#log.writtenIndex);`,
    isRare: true,
  },
  {
    name: "what is written counts as synced",
    file: "src/store/log/commit-pipeline.ts",
    correct: `if (this.#policy === "always") this.#gather();`,
    wrong: `this.#replicator.onDurable(this.#log.writtenIndex);
    if (this.#policy === "always") this.#gather();`,
    isRare: true,
  },
  {
    name: "a node that lost power unsynced keeps its incarnation",
    file: "src/cluster/start/member-file.ts",
    correct: "const isNew = wasExposed && !isSameBoot(bootId, this.#state.bootId);",
    wrong: "const isNew = false;",
    theme: "unsynced power",
    isRare: true,
  },
  {
    name: "a frozen slot is served again after a while",
    file: "src/cluster/resharding/source-move.ts",
    correct: `        return [{ type: "flip" }];
      default:`,
    wrong: `        return [{ type: "end", removes: false }];
      default:`,
    theme: "coordinator cut",
    isRare: true,
  },
  {
    name: "slots change owner before the destination has everything",
    file: "src/cluster/resharding/source-move.ts",
    correct: `    this.#progressMs = nowMs;
    return this.#goOn(nowMs);`,
    wrong: "    return this.isSending ? this.#onComplete(0) : NONE;",
  },
  {
    name: "the log of a moving slot is not sent in order",
    file: "src/store/slots/slot-records.ts",
    correct: "return { records: Buffer.concat(taken), index, skip: 0, offset: 0 };",
    wrong: "return { records: Buffer.concat(taken.reverse()), index, skip: 0, offset: 0 };",
    isRare: true,
  },
  {
    name: "keys lose their expiry when they move",
    file: "src/store/slots/slot-data.ts",
    correct: "records.append(type, flags, bytes, valueStart, valueEnd, expiry);",
    wrong: "records.append(type, flags, bytes, valueStart, valueEnd, 0);",
    isRare: true,
  },
  {
    name: "frames behind the keys that were read are left out of a move",
    file: "src/cluster/resharding/piece-reader.ts",
    correct: "const from: BacklogPlace = { index, skip:",
    wrong: "const from: BacklogPlace = { index: index + 20, skip:",
    isRare: true,
  },
  {
    name: "what was staged of a value before its slot began to move is left out",
    file: "src/store/slots/slot-data.ts",
    correct: "this.#parts.values.guards.breakSlots(start, end + 1);",
    wrong: "this.#parts.values.guards.breakSlots(end, start);",
    isRare: true,
  },
  {
    name: "a frozen slot is still served",
    file: "src/store/log/slot-moves.ts",
    correct: "return this.#held[slot] !== NOT_HELD;",
    wrong: "return this.#held[slot] === IMPORTING;",
    isRare: true,
  },
  {
    name: "a dropped slot that comes back loses what is written then",
    file: "src/store/log/range-deletion.ts",
    correct: "lsm.addRangeDeletion(sequence, startSlot, endSlot);",
    wrong: "lsm.addRangeDeletion(sequence + 200, startSlot, endSlot);",
  },
  {
    name: "a move's last piece is the first one that is read after the freeze",
    seed: 19,
    file: "src/cluster/resharding/piece-reader.ts",
    correct:
      "const isLast = end.index >= (this.#options.frozenIndex() ?? Number.POSITIVE_INFINITY);",
    wrong: "const isLast = this.#isFrozen;",
    shownBy: /alone uses, was/,
    adjust: withBusySlot,
  },
  {
    name: "a window of pieces that is lost is not sent again",
    seed: 10,
    file: "src/cluster/resharding/source-move.ts",
    correct: "if (isLost) this.#sentCount = this.#rampBytes = 0;",
    wrong: "if (isLost) this.#rampBytes = 0;",
    adjust: withSlowMoves,
  },
  {
    name: "writes that have waited for a move wait for ever",
    file: "src/cluster/resharding/source-move-driver.ts",
    correct: "brakes.splice(brakes.indexOf(brake), 1);\n    brake.release();",
    wrong:
      "brakes.splice(brakes.indexOf(brake), 1, { ...brake, released: new Promise(() => {}) });",
    shownBy: /no write waits for a move/,
    adjust: withBusySlot,
    seed: 8,
  },
  {
    name: "pieces are taken whatever the destination has",
    file: "src/cluster/resharding/destination-move-driver.ts",
    correct: "const piece = { number, before, resume, records, sourceClockMs, format, search };",
    wrong:
      "const piece = { number, before, resume, records: recordBytesOf(bytes.slice(0, 0)), sourceClockMs, format, search };",
  },
  {
    name: "the id of a set that is gone is given again",
    file: "src/cluster/formation/placement.ts",
    correct: "newSet(setIdOf(id, setsFormed),",
    wrong: "newSet(setIdOf(id, sets.length + 0 * setsFormed),",
    isRare: true,
  },
  {
    name: "a command after SELECT runs in the database of the command before",
    file: "src/server/peers/peer-session.ts",
    correct: "if (sender !== undefined) this.#actAs(sender);",
    wrong: "",
    mode: "plain",
    shownBy: /own databases/,
  },
  {
    name: "a SELECT in a forwarded transaction is forgotten after EXEC",
    file: "src/routing/forward-plans.ts",
    correct: "replies[at]?.equals(OK_REPLY))?.[1];",
    wrong: "replies[at]?.equals(NIL_3))?.[1];",
    mode: "plain",
    isRare: true,
  },
  {
    name: "the refused commands of a pipeline are sent again in another order",
    file: "src/routing/forwarding.ts",
    correct: "sort((a, b) => a.place - b.place)) {",
    wrong: "sort((a, b) => b.place - a.place)) {",
    mode: "plain",
    theme: "handover",
    shownBy: /own databases|alone uses/,
    isRare: true,
  },
  {
    name: "a forwarded transaction writes its second half into the database of the first",
    file: "src/routing/forward-plans.ts",
    correct: "texts.encode(queued[at]!, request)",
    wrong: `queued[at]!.name === "select" ? [encodeWords("UNWATCH")] : texts.encode(queued[at]!, request)`,
    mode: "plain",
    shownBy: /own databases|a transaction shows/,
  },
  {
    name: "a forwarded write in doubt is sent again",
    file: "src/routing/forwarding.ts",
    correct: `outcome.kind === "unknown" && unit.isWrite`,
    wrong: `outcome.kind === "unknown" && (lane.lastWrite = 0) > 0`,
    mode: "plain",
    theme: "reset",
    isRare: true,
  },
  {
    name: "a feed's batch applies at any mark",
    file: "src/commands/feed/feed.ts",
    correct: "if (current !== from) throw",
    wrong: "if (current !== current) throw",
    hasFeed: true,
    shownBy: /the fed key|the feed \S+ is at/,
    isRare: true,
  },
  {
    name: "a client's read removes an expired key of a feed",
    file: "src/store/store.ts",
    correct: "if (this.feeds.sources.areSome) return false;",
    wrong: "",
    hasFeed: true,
    shownBy: /the fed key/,
    isRare: true,
  },
];
