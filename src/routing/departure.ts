/**
 * The pause between handing over the writer role and closing the clients' connections. During it, clients get MOVED instead
 * of being forwarded, and have time to connect to the next writer.
 *
 * Without it, a connection would close under a command. Clients then send the command again to any node: a write may run
 * twice, and a read may reach a replica that is behind.
 */
import { type Clock, sleep } from "../base/clock.ts";
import type { CurrentTopology } from "../cluster/current-topology.ts";
import type { RoutingCounts } from "../execution/router.ts";

/** The clients have gone if no command missed its slot for this long. */
const QUIET_MS = 200;
/** After this time the node stops waiting. */
const WAIT_MS_MAX = 2000;

export interface Departing {
  readonly id: string;
  readonly topology: CurrentTopology;
  readonly router: { readonly counts: RoutingCounts };
}

/** Resolves when the set has its next writer and no client misses a slot here any more, or after WAIT_MS_MAX. */
export async function clientsGone(node: Departing, clock: Clock): Promise<void> {
  const deadline = clock.monotonicMs() + WAIT_MS_MAX;
  let misses = -1;
  while (clock.monotonicMs() < deadline) {
    const { redirects, forwards } = node.router.counts;
    const isFollowed = node.topology.value.setOf(node.id)?.writer !== undefined;
    if (isFollowed && redirects + forwards === misses) return;
    misses = redirects + forwards;
    await sleep(clock, QUIET_MS);
  }
}
