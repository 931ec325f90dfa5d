/** A Redis Cluster of masters without replicas. */
import { CLIENT_SLOT_COUNT } from "../../src/base/slots/client-slot.ts";
import { until } from "../support/dkv-cluster.ts";
import { freePort } from "../support/dkv-process.ts";
import { askValue, RawConnection } from "../support/raw-connection.ts";
import { type Peer, startPeer } from "./peers.ts";

export async function askPort(port: number, ...words: string[]) {
  const connection = await RawConnection.open(port);
  return askValue(connection, ...words).finally(() => connection.close());
}

/** Resolves when every node serves. The nodes have equal runs of slots, in their order. REQUIRES: Redis 7.0 or later. */
export async function startPeerCluster(peer: Peer, count: number, flags: readonly string[] = []) {
  const ports: number[] = [];
  const stops: (() => Promise<void>)[] = [];
  for (let at = 0; at < count; at++) {
    const bus = `${freePort()}`;
    const own = ["--cluster-enabled", "yes", "--cluster-port", bus, ...flags];
    const { port, stop } = await startPeer(peer, own);
    const first = (of: number) => Math.floor((of * CLIENT_SLOT_COUNT) / count);
    await askPort(port, "CLUSTER", "ADDSLOTSRANGE", `${first(at)}`, `${first(at + 1) - 1}`);
    for (const other of ports) await askPort(other, "CLUSTER", "MEET", "127.0.0.1", `${port}`, bus);
    ports.push(port);
    stops.push(stop);
  }
  for (const port of ports)
    await until("the cluster serves", async () =>
      `${await askPort(port, "CLUSTER", "INFO")}`.includes("cluster_state:ok"),
    );
  return { ports, stop: () => Promise.all(stops.map((stop) => stop())) };
}
