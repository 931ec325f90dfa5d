/**
 * Every frame that any node has known as committed, kept outside the nodes. It is the model of a backup: a replica that gets
 * the frames of a set from the first one on has what a restore must have, and has seen no base and no repository.
 *
 * An epoch and an index name a frame. After a TAKEOVER the frames of a set are a tree, and each of its branches is one log.
 */
import {
  FRAME_HEADER_BYTES,
  frameChecksumAt,
  framePreviousAt,
  newViews,
  readFrame,
} from "../../../src/wal/frame.ts";
import { partsOf } from "../../support/store-parts.ts";
import type { ClusterServer } from "./cluster-server.ts";

export interface CommittedFrame {
  readonly index: number;
  readonly epoch: number;
  readonly clockMs: number;
  readonly checksum: bigint;
  readonly previous: bigint;
  readonly bytes: Buffer;
  /** The simulated time at which a node first knew that it is committed. */
  readonly committedMicros: number;
}

export class CommittedFrames {
  /** By set, then by epoch and index. */
  readonly #sets = new Map<string, Map<string, CommittedFrame>>();
  readonly #notedTo = new WeakMap<ClusterServer, number>();

  note(server: ClusterServer): void {
    const { setId, store, life } = server;
    if (setId === undefined) return;
    const frames = this.#sets.get(setId) ?? new Map<string, CommittedFrame>();
    this.#sets.set(setId, frames);
    const { log } = partsOf(store);
    const committedMicros = life.nowMicros();
    const add = (read: { readonly bytes: Uint8Array } | undefined): void => {
      if (read === undefined) return;
      const frame = { ...copyFrame(read.bytes), committedMicros };
      const name = `${frame.epoch} ${frame.index}`;
      if (!frames.has(name)) frames.set(name, frame);
    };
    const first = Math.max((this.#notedTo.get(server) ?? 0) + 1, log.firstIndex);
    for (let index = first; index <= store.committed; index++) {
      const epoch = log.epochRuns.findLast((run) => run.first <= index)?.epoch;
      if (frames.has(`${epoch} ${index}`)) continue;
      const read = log.readFrames(index, index, 1);
      // The store may close before the disk answers. Another node has the frame, too.
      if (read instanceof Promise) read.then(add, () => undefined);
      else add(read);
    }
    this.#notedTo.set(server, store.committed);
  }

  /** Returns the logs of a set, each from its first frame on. The one with the latest epoch comes first. */
  branchesOf(setId: string): CommittedFrame[][] {
    const frames = [...(this.#sets.get(setId)?.values() ?? [])];
    const byChecksum = new Map(frames.map((frame) => [frame.checksum, frame]));
    const continued = new Set(frames.map(({ previous }) => previous));
    const tips = frames.filter(({ checksum }) => !continued.has(checksum));
    return tips
      .sort((a, b) => b.epoch - a.epoch || b.index - a.index)
      .map((tip) => {
        const branch = [tip];
        for (let frame = tip; frame.index > 1; branch.push(frame)) {
          const before = byChecksum.get(frame.previous);
          if (before === undefined) throw new Error(`frame ${frame.index - 1} was not observed`);
          frame = before;
        }
        return branch.reverse();
      });
  }
}

function copyFrame(bytes: Uint8Array): Omit<CommittedFrame, "committedMicros"> {
  const views = newViews(bytes.length);
  views.bytes.set(bytes);
  const { index, epoch, clockMs } = readFrame(views, 0);
  return {
    index,
    epoch,
    clockMs,
    checksum: frameChecksumAt(views, 0),
    previous: framePreviousAt(views, 0),
    bytes: views.bytes,
  };
}

/** Passes over the frames that only tell the time. */
export function firstRecordsAfter(
  branch: readonly CommittedFrame[],
  index: number,
): CommittedFrame | undefined {
  return branch.slice(index).find(({ bytes }) => bytes.length > FRAME_HEADER_BYTES);
}
