/** Waits until a target that follows the source has applied all that the source has done so far. */
import { type Clock, sleep } from "../../base/clock.ts";
import { isReplicationId, parseMark } from "../../migration/psync/mark.ts";
import { mapOf } from "../client/reply-value.ts";
import type { NodeLink } from "../remote/node-link.ts";
import { infoOf, type RemoteKeyspace } from "../remote/remote-keyspace.ts";

const POLL_MS = 20;

/** How far one node of the source is. */
interface Position {
  /** Its replication ID, and the one before its last failover. */
  readonly ids: readonly (string | undefined)[];
  readonly offset: number;
}

/** "unrelated": the target does not follow the source, as far as it shows. */
export type CatchUpOutcome = "passed" | "behind" | "unrelated";

export class CatchUp {
  readonly #source: RemoteKeyspace;
  readonly #target: RemoteKeyspace;
  readonly #clock: Clock;
  readonly #waitMsMax: number;
  /** After one wait in vain, the others are short until one succeeds. */
  #isStuck = false;

  constructor(source: RemoteKeyspace, target: RemoteKeyspace, waitMsMax: number) {
    this.#source = source;
    this.#target = target;
    this.#clock = source.options.clock;
    this.#waitMsMax = waitMsMax;
  }

  async wait(): Promise<CatchUpOutcome> {
    const goals = await Promise.all(this.#source.nodes.map(positionOf));
    const endMs = this.#clock.monotonicMs() + (this.#isStuck ? POLL_MS : this.#waitMsMax);
    for (;;) {
      const followed = await Promise.all(this.#target.nodes.map(followedBy));
      const reached = followed.flatMap(({ positions }) => positions);
      const isCopying = followed.some((each) => each.isCopying);
      const gaps = goals.flatMap(({ ids, offset }) =>
        reached.filter(({ id }) => ids.includes(id)).map((each) => offset - each.offset),
      );
      if (gaps.length === 0 && !isCopying) return "unrelated";
      this.#isStuck = isCopying || gaps.some((gap) => gap > 0);
      if (!this.#isStuck) return "passed";
      if (this.#clock.monotonicMs() >= endMs) return "behind";
      await sleep(this.#clock, POLL_MS);
    }
  }
}

async function positionOf(node: NodeLink): Promise<Position> {
  const info = await infoOf(node, "replication");
  const ids = [info.get("master_replid"), info.get("master_replid2")];
  return { ids, offset: Number(info.get("master_repl_offset")) };
}

/** Returns the histories that a node of the target follows, and whether it has an import that has no offset, such as a first copy. */
async function followedBy(node: NodeLink) {
  const [feeds, info] = await Promise.all([
    node.askOne("FEED", "LIST"),
    infoOf(node, "replication"),
  ]);
  const marks = [...mapOf<string>(feeds).values()].map(parseMark);
  const id = info.get("master_replid");
  const offset = info.get("slave_repl_offset");
  const positions: { readonly id: string; readonly offset: number }[] = marks.flatMap(
    (mark) => mark ?? [],
  );
  if (id !== undefined && offset !== undefined) positions.push({ id, offset: Number(offset) });
  return { positions, isCopying: marks.some((mark) => !isReplicationId(mark?.id ?? "")) };
}
