/** What the schedules of forwarders (schedules.ts) and those of a writer's own clients (own-schedules.ts) share. */
import type { ClusterSwarm } from "../cluster/cluster-swarm.ts";
import type { EntryKind } from "./own-books.ts";
import { MOMENTS, type Moment } from "./scene.ts";
import type { Stage } from "./stage.ts";

export interface Schedule {
  /** By default odd seeds are plain. */
  readonly isSharded?: true;
  adjust?(swarm: ClusterSwarm): ClusterSwarm;
  /** Called before the cluster starts. The result is disposed after the play. */
  setUp?(): Disposable;
  play(stage: Stage): void;
}

/** These travel in one lane. */
export const PIPELINE: readonly EntryKind[] = [
  "get",
  "append",
  "add",
  "add",
  "incr",
  "length",
  "push",
];
export const LANES: readonly (readonly EntryKind[])[] = [
  PIPELINE,
  ["mistake", "incr", "claim", "script", "mistake", "size"],
  ["transaction"],
  ["update"],
  ["failing script"],
];

export const withSmallStore = (swarm: ClusterSwarm): ClusterSwarm => ({
  ...swarm,
  store: { ...swarm.store, segmentCount: 3, cacheBytes: 0, forceAsync: true },
});

/** Lets a schedule deliver any prefix of the log. */
export const withSingleFrames = (swarm: ClusterSwarm): ClusterSwarm => ({
  ...swarm,
  replication: { ...swarm.replication, batchFramesMax: 1, windowFramesMax: 1 },
});

export function atMoments<At extends Moment>(
  name: string,
  play: (stage: Stage, moment: At) => void,
  moments = MOMENTS as readonly Moment[] as readonly At[],
  rest: Omit<Schedule, "play"> = {},
): Record<string, Schedule> {
  const schedule = (moment: At): Schedule => ({ ...rest, play: (on) => play(on, moment) });
  return Object.fromEntries(moments.map((moment) => [`${name} (${moment})`, schedule(moment)]));
}

export const copies = (count: number): EntryKind[] => Array<EntryKind>(count).fill("copy");
