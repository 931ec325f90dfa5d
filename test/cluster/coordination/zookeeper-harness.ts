/** Connects ZookeeperCoordinators to a server through proxies that can fail, as the contract needs. */

import { makeUntil } from "../../../scripts/start/waiting.ts";
import { SystemClock } from "../../../src/base/clock.ts";
import { createLogger } from "../../../src/base/logger.ts";
import { parseZookeeperAddress } from "../../../src/cluster/coordination/zookeeper-address.ts";
import {
  ZookeeperCoordinator,
  type ZookeeperCoordinatorOptions,
} from "../../../src/cluster/coordination/zookeeper-coordinator.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import type { Harness } from "./contract-context.ts";

const WAIT_MS_MAX = 40_000;
const LONG_MS = 20_000;
const MULTI = 14;

export function connect(
  address: string,
  options: Partial<ZookeeperCoordinatorOptions> = {},
): ZookeeperCoordinator {
  return new ZookeeperCoordinator({
    address: parseZookeeperAddress(address),
    sessionTimeoutMs: LONG_MS,
    clock: new SystemClock(),
    random: () => 0.5,
    logger: createLogger({ level: "nothing", file: "" }),
    ...options,
  });
}

export const until = makeUntil(WAIT_MS_MAX, 5);

export async function connected(coordinator: ZookeeperCoordinator): Promise<ZookeeperCoordinator> {
  await until("connected", () => coordinator.session.state === "connected");
  return coordinator;
}

/** The first change that passes is lost, or its reply is. */
function loseReply(proxy: TcpProxy, isApplied: boolean): void {
  proxy.filter = (packet) => {
    if (packet.length < 12 || packet.readInt32BE(8) !== MULTI) return "pass";
    proxy.filter = undefined;
    return isApplied ? "cut on reply" : "cut";
  };
}

/** `stop` ends the server at `port`. */
export function harnessAt(port: number, stop: () => void | Promise<void>): Harness {
  const proxies: TcpProxy[] = [];
  return {
    async open(sessionTimeoutMs) {
      const proxy = await TcpProxy.start(port);
      proxies.push(proxy);
      const coordinator = connect(`127.0.0.1:${proxy.port}/dkv/contract`, { sessionTimeoutMs });
      await connected(coordinator);
      return {
        coordinator,
        suspend() {
          proxy.refuse(true);
          proxy.cut();
        },
        stall: () => proxy.silence("toServer", "toClient"),
        resume() {
          proxy.refuse(false);
          proxy.speak();
        },
        loseReply: (isApplied) => loseReply(proxy, isApplied),
      };
    },
    until,
    settled: (promise) => promise,
    async close() {
      for (const proxy of proxies) proxy.stop();
      await stop();
    },
  };
}
