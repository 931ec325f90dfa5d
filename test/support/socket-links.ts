/** Links of a static cluster over the peer port: real transports on loopback, one per member. */

import { SystemClock } from "../../src/base/clock.ts";
import { createLogger } from "../../src/base/logger.ts";
import type { MemoryAccount } from "../../src/base/memory/memory-account.ts";
import { SocketTransport } from "../../src/cluster/transport/socket-transport.ts";
import type { PeerTarget } from "../../src/cluster/transport/transport.ts";
import { type Forwarder, REFUSED, UNKNOWN } from "../../src/routing/forward-unit.ts";
import {
  PeerForwarding,
  type PeerForwardingOptions,
} from "../../src/server/peers/peer-forwarding.ts";
import type { Server } from "../../src/server/server.ts";
import type { ClusterLinks, LinkMode } from "./static-cluster.ts";

interface Node {
  readonly transport: SocketTransport;
  readonly forwarding: PeerForwarding;
}

type Limits = Pick<
  PeerForwardingOptions,
  "timeoutMs" | "unitBytesMax" | "messageBytesMax" | "crowdedBytes" | "wholeBytesMax" | "account"
>;

/** A real clock whose timers a test can make due early. */
class SkippingClock extends SystemClock {
  #skippedMs = 0;
  readonly #timers = new Set<{ dueMs: number; fire(): void }>();

  override monotonicMs(): number {
    return super.monotonicMs() + this.#skippedMs;
  }

  override after(delayMs: number, action: () => void) {
    const cancel = (): void => {
      real.cancel();
      this.#timers.delete(timer);
    };
    const fire = (): void => {
      cancel();
      action();
    };
    const timer = { dueMs: this.monotonicMs() + delayMs, fire };
    const real = super.after(delayMs, fire);
    this.#timers.add(timer);
    return { cancel };
  }

  override every(intervalMs: number, action: () => void) {
    const repeat = (): void => {
      timer = this.after(intervalMs, repeat);
      action();
    };
    let timer = this.after(intervalMs, repeat);
    return { cancel: () => timer.cancel() };
  }

  skip(ms: number): void {
    this.#skippedMs += ms;
    for (const { dueMs, fire } of [...this.#timers]) if (dueMs <= this.monotonicMs()) fire();
  }
}

export class SocketLinks implements ClusterLinks {
  readonly modes = new Map<string, LinkMode>();
  readonly frames: { readonly to: string; readonly units: number }[] = [];
  readonly #nodes = new Map<string, Node>();
  readonly #clock = new SystemClock();
  readonly forwardingClock = new SkippingClock();
  readonly #limits: Limits;

  constructor(limits: Limits = {}) {
    this.#limits = limits;
  }

  add(id: string, server: Server): void {
    this.#nodes.get(id)!.forwarding.serve(() => server.peerLink());
  }

  transportOf(id: string): SocketTransport {
    return this.#nodes.get(id)!.transport;
  }

  async ready(): Promise<void> {
    const targets = new Map<string, PeerTarget>();
    for (const [id, { transport }] of this.#nodes)
      targets.set(id, { host: "127.0.0.1", port: transport.port, purposes: ["forward"] });
    for (const { transport } of this.#nodes.values()) transport.setPeers(targets);
    const ids = [...this.#nodes.keys()];
    const isUp = () =>
      ids.every((from) =>
        ids.every((to) => from === to || this.transportOf(from).link(to, "forward") !== undefined),
      );
    while (!isUp()) await Bun.sleep(1);
  }

  breakLinks(to: string): void {
    for (const { transport } of this.#nodes.values())
      transport.link(to, "forward")?.close("the test breaks it");
  }

  forwarderOf(from: string, account?: MemoryAccount): Forwarder {
    const { forwarding } = this.#start(from, account);
    return {
      forward: (node, units) => {
        const counts = units.map(({ kind, requests }) => (kind === "run" ? requests : 1));
        this.frames.push({ to: node.id, units: counts.reduce((sum, count) => sum + count, 0) });
        const mode = this.modes.get(node.id) ?? "carry";
        if (mode === "carry") {
          forwarding.forward(node, units);
        } else if (mode === "lose-reply") {
          const mute = units.map((unit): typeof unit => ({
            ...{ client: unit.client, slot: unit.slot, epoch: unit.epoch, kind: unit.kind },
            ...{ isWatched: unit.isWatched, watch: unit.watch, protocol: unit.protocol },
            ...{ bytes: unit.bytes, requests: unit.requests, database: unit.database },
            ...{ start: unit.start, end: unit.end },
            settle: () => unit.settle(UNKNOWN),
          }));
          forwarding.forward(node, mute);
        } else {
          const outcome = mode === "refuse" ? REFUSED : UNKNOWN;
          setImmediate(() => units.forEach((unit) => void unit.settle(outcome)));
        }
      },
      takesRuns: (node) => this.modes.get(node.id) !== "lose-reply" && forwarding.takesRuns(node),
      recall: (node, isRecalled) => forwarding.recall(node, isRecalled),
      meshPort: forwarding.meshPort,
      abandon: () => forwarding.abandon(),
    };
  }

  stop(id: string): void {
    const { transport, forwarding } = this.#nodes.get(id)!;
    forwarding.stop();
    transport.stop();
  }

  #start(id: string, account?: MemoryAccount): Node {
    const clock = this.#clock;
    const transport = new SocketTransport({
      identity: { clusterId: "c".repeat(40), nodeId: id, incarnation: 1 },
      secrets: () => [Buffer.from("a secret of the tests")],
      address: { host: "127.0.0.1", port: 0 },
      ...{ clock, logger: createLogger({ level: "nothing", file: "" }) },
      random: {
        bytes: (count) => crypto.getRandomValues(new Uint8Array(count)),
        fraction: () => Math.random(),
      },
      onFatal: (error) => {
        throw error;
      },
    });
    const forwarding = new PeerForwarding({
      transport,
      clock: this.forwardingClock,
      account,
      ...this.#limits,
    });
    transport.listen();
    const node = { transport, forwarding };
    this.#nodes.set(id, node);
    return node;
  }
}
