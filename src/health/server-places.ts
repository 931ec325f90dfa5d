/**
 * Decides which servers of ZooKeeper go with the machine of `cluster check --without`. The directive `zookeeper` may have other
 * names for a machine than its node, so the addresses count that each node reports for its machine.
 *
 *     a server's name or address belongs to      the server
 *     only the machine that leaves               leaves
 *     only machines that stay                    stays
 *     both or neither                            may leave
 */
import { domainOf } from "../base/placement/failure-domains.ts";
import { countedNodes, type Observation, type ObservedNode } from "./observation.ts";

interface ServerAddress {
  readonly host: string;
  readonly address: string;
}

const ADDRESSES = "machine_addresses";

function hostsOf({ address, machine, info }: ObservedNode): string[] {
  const host = address.slice(0, address.lastIndexOf(":")).replace(/^\[|\]$/g, "");
  return [host, machine, ...(info?.text(ADDRESSES).split(",") ?? [])].filter(Boolean);
}

function leavingNodes({ nodes, without }: Observation): ObservedNode[] {
  return nodes.filter(({ id }) => without?.nodeIds.has(id));
}

function claimsOn({ host, address }: ServerAddress, observation: Observation) {
  const isIn = (hosts: readonly string[]) => hosts.includes(host) || hosts.includes(address);
  const named = [...(observation.without?.hosts ?? [])];
  return {
    leaves: isIn([...named, ...leavingNodes(observation).flatMap(hostsOf)]),
    stays: isIn(countedNodes(observation).flatMap(hostsOf)),
  };
}

/** Returns false if only a node leaves, and others stay on its machine. */
function isMachineLeaving(observation: Observation): boolean {
  if (observation.without === undefined) return false;
  const machines = leavingNodes(observation)
    .filter(({ machine }) => machine !== "")
    .map((node) => domainOf(node, "machine"));
  return !countedNodes(observation).some((node) => machines.includes(domainOf(node, "machine")));
}

/** Returns true if the server is known to be on the machine that leaves. */
export function isLeaving(server: ServerAddress, observation: Observation): boolean {
  if (!isMachineLeaving(observation)) return false;
  const { leaves, stays } = claimsOn(server, observation);
  return leaves && !stays;
}

/** Returns the servers that leave in the worst case. */
export function serversAtStake<Server extends ServerAddress>(
  servers: readonly Server[],
  observation: Observation,
): Server[] {
  if (!isMachineLeaving(observation)) return [];
  const claimed = servers.filter((each) => claimsOn(each, observation).leaves);
  const open = servers.filter(
    (each) => !claimed.includes(each) && !claimsOn(each, observation).stays,
  );
  const areAddressesKnown = leavingNodes(observation).every(({ info }) => info?.has(ADDRESSES));
  if (!areAddressesKnown) return [...claimed, ...open];
  if (claimed.length > 0) return claimed;
  // A node in a container does not see its machine's address, so any one address may be that.
  const byAddress = [...Map.groupBy(open, ({ address }) => address).values()];
  return byAddress.sort((a, b) => b.length - a.length)[0] ?? [];
}
