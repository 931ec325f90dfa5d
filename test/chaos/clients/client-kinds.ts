/**
 * The clients of a campaign. A library gets the addresses, the database, and the one option that its kind names. All others keep their
 * defaults, since the promise is for programs as they are.
 */
import { Cluster, Redis } from "ioredis";
import { Cluster as Cluster5, Command as Command5 } from "ioredis-5";
import type { ClusterMode } from "../../../src/cluster/current-topology.ts";
import { SENTINEL_PORT } from "../target.ts";
import { type ClusterClient, splitClient } from "./cluster-client.ts";
import { Glide } from "./glide-client.ts";
import { IoredisClient } from "./ioredis-client.ts";
import { NodeRedisClient } from "./node-redis-client.ts";
import { byDatabase, RawPlainClient } from "./plain-client.ts";
import { RawClient } from "./raw-client.ts";
import type { Address } from "./resp-socket.ts";

export interface ClientOptions {
  readonly nodes: readonly Address[];
  /** Chooses as a load balancer does. */
  readonly anyNode: () => Address;
  /** Of the raw clients. */
  readonly timeoutMs: number;
}

type Open = (options: ClientOptions) => ClusterClient;

const SHARDED = {
  raw: ({ anyNode, timeoutMs }) => new RawClient(anyNode, timeoutMs),
  ioredis: ({ nodes }) => new IoredisClient(new Cluster([...nodes])),
  // It never writes, so no MOVED tells it of a new writer. Version 5 then reads at replicas; 6.2 asks for a new map.
  "ioredis, idle": ({ nodes, anyNode, timeoutMs }) =>
    splitClient(
      new RawClient(anyNode, timeoutMs),
      new IoredisClient(new Cluster5([...nodes]) as never, Command5 as never),
    ),
  "ioredis, scaleReads": ({ nodes }) =>
    new IoredisClient(new Cluster([...nodes], { scaleReads: "slave" })),
  "node-redis": ({ nodes }) => NodeRedisClient.ofCluster(nodes, false),
  "node-redis, cache": ({ nodes }) => NodeRedisClient.ofCluster(nodes, true),
  GLIDE: ({ nodes }) => new Glide({ nodes, readsReplicas: false }),
  "GLIDE, readFrom": ({ nodes }) => new Glide({ nodes, readsReplicas: true }),
} satisfies Record<string, Open>;

const PLAIN = {
  raw: ({ anyNode, timeoutMs }) => new RawPlainClient(anyNode, timeoutMs),
  ioredis: ({ anyNode }) => byDatabase((db) => new IoredisClient(new Redis({ ...anyNode(), db }))),
  "ioredis, Sentinel's replica": ({ nodes }) =>
    byDatabase((db) =>
      splitClient(bySentinel(nodes, db, "master"), bySentinel(nodes, db, "slave")),
    ),
  "node-redis": ({ anyNode }) => byDatabase((db) => NodeRedisClient.ofServer(anyNode(), db, false)),
  "node-redis, cache": ({ anyNode }) =>
    byDatabase((db) => NodeRedisClient.ofServer(anyNode(), db, true)),
  GLIDE: ({ nodes }) =>
    byDatabase((database) => new Glide({ nodes, database, readsReplicas: false })),
  "GLIDE, readFrom": ({ nodes }) =>
    byDatabase((database) => new Glide({ nodes, database, readsReplicas: true })),
  "GLIDE, any node": ({ anyNode }) =>
    byDatabase((database) => new Glide({ nodes: [anyNode()], database, readsReplicas: false })),
} satisfies Record<string, Open>;

export type ClientKind = keyof typeof SHARDED | keyof typeof PLAIN;

function bySentinel(nodes: readonly Address[], db: number, role: "master" | "slave") {
  const sentinels = nodes.map(({ host }) => ({ host, port: SENTINEL_PORT }));
  return new IoredisClient(new Redis({ sentinels, name: "mymaster", role, db }));
}

/** REQUIRES: the mode has the kind. */
export function openClient(kind: ClientKind, mode: ClusterMode, options: ClientOptions) {
  const kinds: Partial<Record<ClientKind, Open>> = mode === "plain" ? PLAIN : SHARDED;
  return kinds[kind]!(options);
}
