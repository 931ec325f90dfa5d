/** A Sentinel port in this process, with a topology that the test sets. */

import { TlsSetup } from "../../../src/app/node/tls-setup.ts";
import { SystemClock } from "../../../src/base/clock.ts";
import { createLogger } from "../../../src/base/logger.ts";
import { CurrentTopology } from "../../../src/cluster/current-topology.ts";
import { OPERATORS } from "../../../src/cluster/endpoint.ts";
import { type NodeHealth, Topology, type TopologyNode } from "../../../src/cluster/topology.ts";
import { Config } from "../../../src/config/config.ts";
import { Users } from "../../../src/execution/access/users.ts";
import { SentinelFollowers } from "../../../src/execution/shown-role.ts";
import { CommandNames } from "../../../src/execution/table/command-names.ts";
import { SentinelPort } from "../../../src/server/sentinel/sentinel-port.ts";
import { type SentinelEvent, SentinelView } from "../../../src/server/sentinel/sentinel-view.ts";
import { freePort } from "../../support/ports.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

export const NAME = "mymaster";

/** The id is `letter` 40 times. */
export function nodeAt(letter: string, port: number, health: NodeHealth = "online"): TopologyNode {
  return { id: letter.repeat(40), host: "127.0.0.1", port, peerPort: 1, hostname: "", health };
}

export class SentinelFixture {
  readonly port = freePort();
  readonly config: Config;
  readonly topology = new CurrentTopology(new Topology(0, []), "plain");
  /** The clock of the view. */
  readonly clock = new SimulatedClock(0);
  readonly sentinelPorts = new Map<string, number>();
  readonly unlinked = new Set<string>();
  readonly events: SentinelEvent[] = [];
  /** Bugs that the port has contained. */
  readonly errors: unknown[] = [];
  readonly followers = new SentinelFollowers();
  isServed = true;
  files = Number.POSITIVE_INFINITY;
  failOver = (): Promise<string | undefined> => Promise.resolve(undefined);
  readonly users: Users;
  readonly view: SentinelView;
  readonly sentinel: SentinelPort;

  /** This node is "f", a spare. */
  constructor(flags: readonly string[] = []) {
    const argv = ["--bind", "127.0.0.1", "--sentinel-port", `${this.port}`, ...flags];
    this.config = Config.load({ argv, environment: {} });
    this.users = new Users({
      config: this.config,
      clock: this.clock,
      clients: () => [],
      warn: () => undefined,
    });
    const nodeId = "f".repeat(40);
    this.view = new SentinelView({
      audience: () => OPERATORS,
      name: NAME,
      nodeId,
      topology: this.topology,
      clock: this.clock,
      isServed: () => this.isServed,
      isLinked: (id) => !this.unlinked.has(id),
      sentinelPortOf: (id) => this.sentinelPorts.get(id),
      onEvent: (event) => {
        this.events.push(event);
        this.sentinel.publish(event);
      },
    });
    const logger = createLogger({ level: "nothing", file: "" });
    logger.error = ({ error }) => this.errors.push(error);
    this.sentinel = new SentinelPort({
      config: this.config,
      clock: new SystemClock(),
      logger,
      nodeId,
      tls: TlsSetup.open({ config: this.config, clock: new SimulatedClock(Date.now()), logger })
        ?.credentials,
      admission: { takeFile: () => this.#takeFile(), returnFile: () => this.files++ },
      users: this.users,
      commandNames: new CommandNames(this.config.renamedCommands),
      followers: this.followers,
      monitored: () => this.view.refresh(),
      failOver: () => this.failOver(),
    });
  }

  /** Begins the next epoch, and returns its events. */
  show(writer: TopologyNode | undefined, replicas: readonly TopologyNode[]): string[] {
    const epoch = this.topology.value.version + 1;
    const slots = [{ start: 0, end: 1023 }];
    const set = { id: "set", epoch, writer, replicas, slots, isDraining: false, writeQuorum: 2 };
    this.topology.update(new Topology(epoch, [set]));
    return this.look();
  }

  /** Returns the events since the last call, as "channel message". */
  look(): string[] {
    this.view.refresh();
    return this.events.splice(0).map(({ channel, message }) => `${channel} ${message}`);
  }

  stop(): void {
    this.sentinel.stop();
  }

  #takeFile(): boolean {
    if (this.files === 0) return false;
    this.files--;
    return true;
  }
}
