/**
 * How a node announces its priority: by the name of an empty, ephemeral document beside its presence.
 *
 *     /presence/<node id>.priority.<number>
 *
 * Every node lists that folder anyway, so a priority costs no read and no watch. Older nodes pass the name over, since it is no id.
 * A node with the default priority has no such document.
 */
import { DEFAULT_PRIORITY } from "../../base/placement/replica-priority.ts";
import type { Operation } from "./coordinator.ts";
import { PRESENCE_PATH } from "./paths.ts";

const NAME = /^([0-9a-f]{40})\.priority\.(\d{1,10})$/;

/** Returns the announced priorities by node id. `names`: the children of PRESENCE_PATH. */
export function prioritiesOf(names: readonly string[]): Map<string, number> {
  const found = names.map((name) => NAME.exec(name)).filter((match) => match !== null);
  return new Map(found.map(([, id, priority]) => [id!, Number(priority)]));
}

/** Returns the operations after which the node announces `priority` and no other. `names`: the children of PRESENCE_PATH. */
export function priorityChanges(
  names: readonly string[],
  nodeId: string,
  priority: number,
): Operation[] {
  const prefix = `${nodeId}.priority.`;
  const wanted = `${prefix}${priority}`;
  const removals = names
    .filter((name) => name.startsWith(prefix) && name !== wanted)
    .map((name): Operation => ({ kind: "remove", path: `${PRESENCE_PATH}/${name}`, version: 0 }));
  if (priority === DEFAULT_PRIORITY || names.includes(wanted)) return removals;
  const path = `${PRESENCE_PATH}/${wanted}`;
  return [...removals, { kind: "create", path, data: new Uint8Array(0), lifetime: "ephemeral" }];
}
