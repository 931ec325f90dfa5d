/**
 * How a node announces its zone and machine: by the name of an empty, durable document beside its own.
 *
 *     /nodes/<node id>@<zone>@<machine>         both percent-encoded; either may be empty
 *
 * Every node lists that folder anyway, so a place costs no read and no watch. Older nodes pass the name over, since it is no id.
 * A node that names neither has no such document. Its machine is the boot id in its own, which containers share with their host.
 */
import * as querystring from "node:querystring";
import type { NodePlace } from "../../base/placement/failure-domains.ts";
import type { Operation } from "./coordinator.ts";
import type { NodeDocument } from "./documents.ts";
import { NODES_PATH } from "./paths.ts";

export const UNNAMED_PLACE: NodePlace = { zone: "", machine: "" };
const NAME = /^([0-9a-f]{40})@((?:[^@%]|%[2-9A-F][0-9A-F])*)@((?:[^@%]|%[2-9A-F][0-9A-F])*)$/;

export function isPlacePath(path: string): boolean {
  return path.startsWith(`${NODES_PATH}/`) && path.includes("@");
}

/** Returns the places of `nodes`, by id. `names`: the children of NODES_PATH. */
export function placesOf(
  nodes: readonly NodeDocument[],
  names: readonly string[],
): Map<string, NodePlace> {
  const announced = new Map<string, NodePlace>();
  for (const name of names) {
    const [, id, zone = "", machine = ""] = NAME.exec(name) ?? [];
    if (id === undefined) continue;
    announced.set(id, { zone: querystring.unescape(zone), machine: querystring.unescape(machine) });
  }
  return new Map(
    nodes.map(({ id, bootId }) => {
      const { zone, machine } = announced.get(id) ?? UNNAMED_PLACE;
      return [id, { zone, machine: machine || bootId }];
    }),
  );
}

/** Returns the operations after which the node announces `place` and no other. `names`: the children of NODES_PATH. */
export function placeChanges(
  names: readonly string[],
  nodeId: string,
  { zone, machine }: NodePlace,
): Operation[] {
  const wanted = [nodeId, zone, machine].map(encodeURIComponent).join("@");
  const removals = names
    .filter((name) => name.startsWith(`${nodeId}@`) && name !== wanted)
    .map((name): Operation => ({ kind: "remove", path: `${NODES_PATH}/${name}`, version: 0 }));
  if ((zone === "" && machine === "") || names.includes(wanted)) return removals;
  const path = `${NODES_PATH}/${wanted}`;
  return [...removals, { kind: "create", path, data: new Uint8Array(0), lifetime: "durable" }];
}
