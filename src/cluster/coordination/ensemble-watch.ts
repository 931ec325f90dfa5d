/**
 * Looks at each server of the directive `zookeeper` from time to time, and keeps the result for INFO.
 *
 * ZooKeeper logs a line for each visit. So a node looks less often in a larger cluster, and a healthy server gets one visit in
 * about NODE_SHARE_MS from all nodes together. New trouble counts only if a second look finds trouble, too: an election, or a
 * pause of this process, is over by then.
 */
import { isIPv4 } from "node:net";
import type { ConnectionOptions } from "node:tls";
import { type Clock, sleep, type Timer } from "../../base/clock.ts";
import { type HostNames, LookupError } from "../../base/net/host-names.ts";
import {
  type EnsembleReport,
  isSplit,
  takesSessions,
  type ZookeeperServerReport,
  type ZookeeperTlsFile,
} from "../../base/reports/ensemble-report.ts";
import type { EnsembleStatus } from "../replication-status.ts";
import { portsToTry, QuorumPortTrial, readVoters } from "./quorum-ports.ts";
import type { ZookeeperServer } from "./zookeeper-address.ts";
import type { ZookeeperTls } from "./zookeeper-session.ts";
import { VISIT_MS_MAX, type Visit, type VisitedServer, visitServer } from "./zookeeper-visit.ts";

const FIRST_LOOK_MS = 2000;
const SECOND_LOOK_MS = 1500;
/** With it, two looks and the trial of ports end before TRIAL does. */
const VOTER_LOOKUP_MS_MAX = 1000;
const NODE_SHARE_MS = 7000;
const INTERVAL_MS_MIN = 10_000;
const INTERVAL_MS_MAX = 600_000;
/** A node that has found trouble looks so many times as often, so that its end shows soon. */
const TROUBLE_SPEEDUP = 7;
const ADDRESSES_MAX = 16;
const MACHINE_ADDRESSES_MAX = 64;
const LOOPBACK = /^(127\.|::1$)/;

/** The ensemble of a Coordinator. */
export interface WatchedEnsemble {
  readonly servers: readonly ZookeeperServer[];
  readonly tls: ZookeeperTls | undefined;
  /** Returns the text of /zookeeper/config; undefined if it cannot be read now. */
  readConfiguration(): Promise<string | undefined>;
}

export interface EnsembleWatchOptions {
  readonly ensemble: WatchedEnsemble;
  readonly names: HostNames;
  readonly clock: Clock;
  /** From [0, 1). */
  random(): number;
  nodeCount(): number;
  /** Returns the hosts of the nodes that this one dials in a failover. Their lookups are tried, too. */
  peerHosts(): readonly string[];
  /** Returns the host that this node announces, and the addresses of its interfaces. */
  ownHosts(): readonly string[];
}

type Sighting = VisitedServer & Visit;

type Scope = "due" | "all";

interface Look {
  readonly begunMs: number;
  readonly sightings: readonly Sighting[];
  /** By serviceOf(), the start of the first look in a row that has found this. */
  readonly sinceMs: ReadonlyMap<string, number>;
  readonly files: readonly ZookeeperTlsFile[];
  readonly machineAddresses: readonly string[] | undefined;
}

const keyOf = ({ host, address, port }: VisitedServer) => `${address || host} ${port}`;
const serviceOf = (sighting: Sighting) => `${keyOf(sighting)} ${takesSessions(sighting.state)}`;

export class EnsembleWatch implements EnsembleStatus {
  readonly #options: EnsembleWatchOptions;
  readonly #ports: QuorumPortTrial;
  #timer: Timer;
  #look: Look | undefined;
  /** The last text of /zookeeper/config that could be read. */
  #configuration = "";
  #isStopped = false;

  constructor(options: EnsembleWatchOptions) {
    this.#options = options;
    this.#ports = new QuorumPortTrial(options.clock);
    this.#timer = options.clock.after(FIRST_LOOK_MS, () => void this.lookNow());
  }

  get report(): EnsembleReport | undefined {
    if (this.#look === undefined) return undefined;
    const { begunMs, sightings, sinceMs, files, machineAddresses } = this.#look;
    const servers = sightings.map((each): ZookeeperServerReport => {
      const { host, port, address, state, reason = "", certificateEndMs, certificateDue } = each;
      const steadyMs = begunMs - sinceMs.get(serviceOf(each))!;
      return { host, port, address, state, reason, steadyMs, certificateEndMs, certificateDue };
    });
    const ageMs = this.#options.clock.monotonicMs() - begunMs;
    const voterCount = countVoters(this.#configuration);
    return { ageMs, servers, voterCount, closedPorts: this.#ports.closed, files, machineAddresses };
  }

  get lookupProblem(): string | undefined {
    return this.#hosts.map((host) => this.#options.names.problemWith(host)).find(Boolean);
  }

  get unansweredName(): string | undefined {
    const { ensemble, names } = this.#options;
    return ensemble.servers.find(({ host }) => names.isUnanswered(host))?.host;
  }

  /** Resolves when `unansweredName` has the result. */
  async tryNames(): Promise<void> {
    const { ensemble, names } = this.#options;
    await Promise.all(ensemble.servers.map(({ host }) => names.tryLookup(host)));
  }

  /** Resolves when `report` has the result. "all" includes the trials that cost a server a line in its log. */
  async lookNow(scope: Scope = "due"): Promise<void> {
    const { clock, names } = this.#options;
    this.#timer.cancel();
    for (const host of this.#hosts) names.refresh(host);
    let look = await this.#lookOnce(undefined, scope);
    const known = troublesOf(this.#look);
    if (troublesOf(look).some((trouble) => !known.includes(trouble))) {
      await sleep(clock, SECOND_LOOK_MS);
      if (this.#isStopped) return;
      look = await this.#lookOnce(look, scope);
    }
    // A look that TRIAL has asked for may have overtaken this one.
    if (this.#look === undefined || look.begunMs >= this.#look.begunMs) this.#look = look;
    await this.#tryPorts(scope);
    this.#timer.cancel();
    if (!this.#isStopped) this.#timer = clock.after(this.#intervalMs, () => void this.lookNow());
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer.cancel();
  }

  get #hosts(): string[] {
    const { ensemble, peerHosts } = this.#options;
    return [...ensemble.servers.map(({ host }) => host), ...peerHosts()];
  }

  get #intervalMs(): number {
    const { nodeCount, random } = this.#options;
    const hasTrouble = troublesOf(this.#look).length > 0 || this.lookupProblem !== undefined;
    const calmMs = Math.min(INTERVAL_MS_MAX, nodeCount() * NODE_SHARE_MS);
    const meanMs = (hasTrouble ? calmMs / TROUBLE_SPEEDUP : calmMs) * (0.8 + random() * 0.4);
    return Math.max(INTERVAL_MS_MIN, meanMs);
  }

  async #lookOnce(unconfirmed: Look | undefined, scope: Scope): Promise<Look> {
    const { ensemble, clock } = this.#options;
    const begunMs = clock.monotonicMs();
    const { files = [], ...options } = ensemble.tls?.() ?? {};
    const tls = ensemble.tls && options;
    const [configuration, machineAddresses, ...byName] = await Promise.all([
      within(clock, VISIT_MS_MAX, ensemble.readConfiguration()),
      within(clock, VISIT_MS_MAX, this.#machineAddresses()),
      ...ensemble.servers.map((server) => this.#visitName(server, tls, scope)),
    ]);
    if (configuration !== undefined) this.#configuration = configuration;
    const sightings = [...new Map(byName.flat().map((each) => [keyOf(each), each])).values()];
    const sinceOf = (service: string) =>
      this.#look?.sinceMs.get(service) ?? unconfirmed?.sinceMs.get(service) ?? begunMs;
    const sinceMs = new Map(sightings.map(serviceOf).map((each) => [each, sinceOf(each)]));
    return { begunMs, sightings, sinceMs, files, machineAddresses };
  }

  async #tryPorts(scope: Scope): Promise<void> {
    const { clock, ownHosts } = this.#options;
    const voters = readVoters(this.#configuration);
    const addressesOf = async (host: string) => {
      const found = await within(clock, VOTER_LOOKUP_MS_MAX, this.#addressesOf(host));
      return typeof found === "object" ? found : [];
    };
    const [own, placed] = await Promise.all([
      Promise.all(ownHosts().map(addressesOf)),
      Promise.all(voters.map(async (it) => ({ ...it, addresses: await addressesOf(it.host) }))),
    ]);
    if (this.#isStopped) return;
    await this.#ports.run(portsToTry(placed, own.flat(), this.#look!.sightings), scope);
  }

  async #machineAddresses(): Promise<string[] | undefined> {
    const found = await Promise.all(
      this.#options.ownHosts().map((host) => this.#addressesOf(host)),
    );
    if (found.some((each) => typeof each === "string")) return undefined;
    const addresses = [...new Set(found.flat())].filter((each) => !LOOPBACK.test(each));
    return addresses.length > MACHINE_ADDRESSES_MAX ? undefined : addresses;
  }

  /** A server may have an address in both families. So those of IPv6 count only if none of IPv4 is reached. */
  async #visitName(server: ZookeeperServer, tls: ConnectionOptions | undefined, scope: Scope) {
    const { clock } = this.#options;
    const addresses = await this.#addressesOf(server.host);
    if (typeof addresses === "string")
      return [{ ...server, address: "", state: "unresolved", reason: addresses } as const];
    const visit = async (address: string): Promise<Sighting> => {
      const visited = { ...server, address };
      return { ...visited, ...(await visitServer(visited, tls, clock, scope === "all")) };
    };
    const families = [addresses.filter(isIPv4), addresses.filter((each) => !isIPv4(each))];
    let first: Sighting[] | undefined;
    for (const family of families.filter(({ length }) => length > 0)) {
      const sightings = await Promise.all(family.toSorted().slice(0, ADDRESSES_MAX).map(visit));
      if (sightings.some(({ state }) => state !== "unreachable")) return withoutTwins(sightings);
      first ??= sightings;
    }
    return first!;
  }

  /** Returns the reason if there is no address. */
  async #addressesOf(host: string): Promise<readonly string[] | string> {
    try {
      return await this.#options.names.addressesOf(host);
    } catch (error) {
      if (!(error instanceof LookupError)) throw error;
      return error.message;
    }
  }
}

/** A leader with two addresses under one name is one server, and names the same transaction at both. */
function withoutTwins(sightings: readonly Sighting[]): Sighting[] {
  return sightings.filter(({ state, zxid }, at) => {
    const isTwin = (other: Sighting) => other.state === state && other.zxid === zxid;
    const isHead = state === "leader" || state === "standalone";
    return !isHead || sightings.findIndex(isTwin) === at;
  });
}

function troublesOf(look: Look | undefined): string[] {
  const sightings = look?.sightings ?? [];
  const out = sightings.filter(({ state }) => !takesSessions(state)).map(keyOf);
  return isSplit(sightings.map(({ state }) => state)) ? [...out, "split"] : out;
}

/** Returns undefined for a standalone server, which has no such lines, and for groups with weights, which need no majority. */
function countVoters(configuration: string): number | undefined {
  if (/^(group|weight)\./m.test(configuration)) return undefined;
  return readVoters(configuration).length || undefined;
}

async function within<T>(clock: Clock, limitMs: number, work: Promise<T>): Promise<T | undefined> {
  const late = Promise.withResolvers<undefined>();
  const timer = clock.after(limitMs, () => late.resolve(undefined));
  return await Promise.race([work, late.promise]).finally(() => timer.cancel());
}
