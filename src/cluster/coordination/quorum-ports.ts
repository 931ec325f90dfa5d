/**
 * Tries whether this machine reaches the ports at which the other servers of ZooKeeper elect and follow a leader. The link
 * between two followers is idle, so a firewall there shows only after the leader is lost.
 *
 * A trial opens a connection, sends nothing, and closes it. Only a node on the machine of a voting server tries.
 *
 *     port                   a refusal means           the server           tried
 *     quorum, of a follower  open: it does not listen  notices nothing      at each look
 *     election               closed: it listens        logs one warning     at TRIAL, hourly, and at each look while closed
 *     quorum, of the leader                                                 never
 *
 * A follower proves its link to the leader at a visit (zookeeper-visit.ts), and an error in the leader's acceptor would end its term.
 * The kernel reports ICMP's "port unreachable" as a refusal, so a firewall that answers so for the quorum port alone is not found.
 */
import { connect } from "node:net";
import { type Clock, sleep } from "../../base/clock.ts";
import { isInQuorum, type QuorumPort } from "../../base/reports/ensemble-report.ts";

/** Long enough for the kernel to repeat a lost packet. */
const TRY_MS_MAX = 1800;
const PAUSE_MS = 400;
const ELECTION_INTERVAL_MS = 3_600_000;
/** Other errors, such as a lack of descriptors, say nothing about the path. */
const PATH_ERRORS = ["ETIMEDOUT", "EHOSTUNREACH", "ENETUNREACH", "EHOSTDOWN", "EACCES", "EPERM"];
const WILDCARD = /^[0.:]+$/;
const VOTER = /^server\.\d+=(?:\[([^\]]+)\]|([^:\s]+)):(\d+):(\d+)\S*:participant\b/gm;

interface Voter {
  readonly host: string;
  readonly quorumPort: number;
  readonly electionPort: number;
}

/** Reads the text of /zookeeper/config. A server with several addresses counts with its first. */
export function readVoters(configuration: string): Voter[] {
  return [...configuration.matchAll(VOTER)].map(([, bracketed, host, quorum, election]) => ({
    host: bracketed ?? host!,
    quorumPort: Number(quorum),
    electionPort: Number(election),
  }));
}

interface PlacedVoter extends Voter {
  readonly addresses: readonly string[];
}

interface SeenServer {
  readonly host: string;
  readonly address: string;
  readonly state: string;
}

/** A server may call itself 0.0.0.0. It is then the one server of the directive that the other lines do not name. */
function placeWildcard(voters: readonly PlacedVoter[], sightings: readonly SeenServer[]) {
  const named = voters.flatMap(({ addresses }) => addresses);
  const rest = sightings.filter(({ address }) => !named.includes(address));
  if (new Set(rest.map(({ host }) => host)).size !== 1) return voters;
  const place = { host: rest[0]!.host, addresses: rest.map(({ address }) => address) };
  return voters.map((voter) => (WILDCARD.test(voter.host) ? { ...voter, ...place } : voter));
}

/** Returns the ports of the voters on other machines that the last look has found in the quorum. */
export function portsToTry(
  configured: readonly PlacedVoter[],
  ownAddresses: readonly string[],
  sightings: readonly SeenServer[],
): QuorumPort[] {
  const voters = placeWildcard(configured, sightings);
  const others = voters.filter(({ addresses }) => !addresses.some((a) => ownAddresses.includes(a)));
  if (others.length === voters.length) return [];
  return others.flatMap(({ host, addresses, quorumPort, electionPort }): QuorumPort[] => {
    const seen = sightings.filter(({ address }) => addresses.includes(address));
    if (seen.length === 0 || !seen.every(({ state }) => isInQuorum(state))) return [];
    const { address } = seen[0]!;
    const election = { host, address, port: electionPort, use: "election" } as const;
    if (seen.some(({ state }) => state !== "follower")) return [election];
    return [{ host, address, port: quorumPort, use: "quorum" }, election];
  });
}

interface PortResult {
  readonly target: QuorumPort;
  readonly begunMs: number;
  readonly isClosed: boolean;
}

const keyOf = ({ address, port }: QuorumPort) => `${address} ${port}`;

export class QuorumPortTrial {
  readonly #clock: Clock;
  readonly #results = new Map<string, PortResult>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get closed(): QuorumPort[] {
    return [...this.#results.values()].filter((each) => each.isClosed).map((each) => each.target);
  }

  /** Tries the targets that are due, or all of them, and forgets other ports. */
  async run(targets: readonly QuorumPort[], scope: "due" | "all"): Promise<void> {
    const begunMs = this.#clock.monotonicMs();
    const keys = targets.map(keyOf);
    for (const key of this.#results.keys()) if (!keys.includes(key)) this.#results.delete(key);
    const isDue = (target: QuorumPort) => {
      const last = this.#results.get(keyOf(target));
      if (scope === "all" || target.use === "quorum" || last === undefined) return true;
      return last.isClosed || begunMs - last.begunMs >= ELECTION_INTERVAL_MS;
    };
    const trials = targets.filter(isDue).map(async (target) => {
      const isClosed = await this.#failsTwice(target);
      const isOvertaken = (this.#results.get(keyOf(target))?.begunMs ?? begunMs) > begunMs;
      if (!isOvertaken) this.#results.set(keyOf(target), { target, begunMs, isClosed });
    });
    await Promise.all(trials);
  }

  async #failsTwice(target: QuorumPort): Promise<boolean> {
    if (!(await this.#fails(target))) return false;
    await sleep(this.#clock, PAUSE_MS);
    return await this.#fails(target);
  }

  #fails({ address, port, use }: QuorumPort): Promise<boolean> {
    const { promise, resolve } = Promise.withResolvers<boolean>();
    const socket = connect({ host: address, port });
    const end = (hasFailed: boolean): void => {
      timer.cancel();
      socket.destroy();
      resolve(hasFailed);
    };
    const timer = this.#clock.after(TRY_MS_MAX, () => end(true));
    socket.on("connect", () => end(false));
    socket.on("error", ({ code = "" }: NodeJS.ErrnoException) =>
      end(code === "ECONNREFUSED" ? use === "election" : PATH_ERRORS.includes(code)),
    );
    return promise;
  }
}
