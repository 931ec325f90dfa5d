/**
 * An operator who mends all the time: nodes get other zones, spares are sent into sets, and learners leave them. So writers swap
 * members again and again, with places that are out of date, whatever fails meanwhile.
 */
import { spreadingHandovers } from "../../../src/base/placement/writer-spread.ts";
import type { MemoryEnsemble } from "../../../src/cluster/coordination/memory-ensemble.ts";
import { childrenOf } from "../../../src/cluster/coordination/memory-tree.ts";
import { NODES_PATH } from "../../../src/cluster/coordination/paths.ts";
import { placeChanges } from "../../../src/cluster/coordination/places.ts";
import type { SimRandom } from "../random.ts";
import type { Scheduler } from "../scheduler.ts";
import type { ClusterNodes } from "./cluster-nodes.ts";
import type { ClusterServer } from "./cluster-server.ts";

const STEP_MICROS = 200_000;
const LEAVE_SHARE = 0.15;
const ZONES = ["a", "b", "c"];
/** Durable documents belong to no session. */
const NO_SESSION = 0;

export interface ZoneChangesOptions {
  readonly nodes: ClusterNodes;
  readonly ensemble: MemoryEnsemble;
  readonly scheduler: Scheduler;
  readonly random: SimRandom;
  goesOn(): boolean;
  count(what: string): void;
}

export function changeZones(options: ZoneChangesOptions): void {
  const { nodes, ensemble, scheduler, random, goesOn } = options;
  if (!goesOn()) return;
  scheduler.after(STEP_MICROS, "zones", () => changeZones(options));
  const { up, sets } = nodes;
  if (up.length === 0 || sets.length === 0) return;
  const server = random.pick(up);
  const names = childrenOf(ensemble.view, NODES_PATH);
  const place = { zone: random.pick(ZONES), machine: "" };
  const changes = placeChanges(names, server.identity.nodeId, place);
  if (changes.length > 0) ensemble.commit(changes, NO_SESSION);
  const { id } = random.pick(sets);
  const leaves = random.chance(LEAVE_SHARE);
  server.life.run("mend", () => {
    if (leaves) leave(server, options);
    else server.node.commands.joinSet(id, false);
  });
}

export function areWritersSpread({ up }: ClusterNodes): boolean {
  return up.every(({ node }) => spreadingHandovers(node.topology.value.layout).length === 0);
}

/** Members are asked, too. One that obeyed would lose a copy that counts. */
function leave(
  { node, life }: ClusterServer,
  { nodes, scheduler, count }: ZoneChangesOptions,
): void {
  void node.commands.leaveSet().then((problem) => {
    if (problem !== undefined) return;
    count("learners released");
    scheduler.after(0, "zones", () => life.isAlive && nodes.empty(life.process));
  });
}
