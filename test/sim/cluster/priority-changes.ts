/**
 * An operator who changes the priorities of nodes all the time. So members rank each other by values that are out of date, and
 * writers hand over, whatever fails meanwhile. A node that starts again has the default priority.
 */
import { LAST_RESORT } from "../../../src/base/placement/replica-priority.ts";
import type { SimRandom } from "../random.ts";
import type { Scheduler } from "../scheduler.ts";
import type { ClusterNodes } from "./cluster-nodes.ts";
import type { ClusterServer } from "./cluster-server.ts";

const STEP_MICROS = 400_000;
const PRIORITIES = [0, 0, 1, 50, 100];

export interface PriorityChangesOptions {
  readonly nodes: ClusterNodes;
  readonly scheduler: Scheduler;
  readonly random: SimRandom;
  goesOn(): boolean;
  count(what: string): void;
}

export function changePriorities(options: PriorityChangesOptions): void {
  const { nodes, scheduler, random, goesOn, count } = options;
  if (!goesOn()) return;
  scheduler.after(STEP_MICROS, "priorities", () => changePriorities(options));
  if (nodes.up.length === 0) return;
  const server = random.pick(nodes.up);
  const priority = random.pick(PRIORITIES);
  if (priority === LAST_RESORT && server.member?.isServing) count("writers given priority 0");
  server.life.run("priority", () =>
    server.node.candidacy.configure({ priority, isManualOnly: false }),
  );
}

/** Returns true if each set has a writer, and one with priority 0 only if all of its members have that. */
export function areWritersChosen(nodes: ClusterNodes): boolean {
  const mayLead = ({ node }: ClusterServer) => node.candidacy.priority !== LAST_RESORT;
  return nodes.sets.every((set) => {
    const members = nodes.serversOf({ ...set, learners: [] });
    const writer = members.find(({ member }) => member?.isServing);
    return writer !== undefined && (mayLead(writer) || !members.some(mayLead));
  });
}

/** Gives all writers priority 0. After the faults, only a handover can replace them. */
export function demoteWriters(nodes: ClusterNodes): void {
  const preference = { priority: LAST_RESORT, isManualOnly: false };
  for (const { life, node } of nodes.up.filter(({ member }) => member?.isServing))
    life.run("priority", () => node.candidacy.configure(preference));
}
