/**
 * Tries each port and route of a standalone server, a node and a gateway under each protection, and prints an Outcomes as JSON.
 * REQUIRES: it runs in namespaces of its own (chaos/isolation.ts), since it adds an address and listens on it.
 */
import { connect } from "node:net";
import { TlsSetup } from "../../src/app/node/tls-setup.ts";
import { SystemClock } from "../../src/base/clock.ts";
import { DiskFileSystem } from "../../src/base/disk/file-system.ts";
import { createLogger } from "../../src/base/logger.ts";
import { MemberFile } from "../../src/cluster/start/member-file.ts";
import { Config } from "../../src/config/config.ts";
import { removeCertificates } from "../support/certificates.ts";
import { type ClusterProcess, DkvCluster, until } from "../support/dkv-cluster.ts";
import { freePort } from "../support/ports.ts";
import {
  admittedCalls,
  askOver,
  type Doors,
  KEY,
  PORT_ATTEMPTS,
  ROUTE_ATTEMPTS,
  VALUE,
} from "./doors.ts";
import { authority, OUTSIDE, PROTECTIONS, type Protection, TLS_FLAGS } from "./protections.ts";

export type ProcessKind = "standalone" | "node" | "gateway";

export interface AccessOutcome {
  readonly kind: ProcessKind;
  readonly protection: string;
  readonly caller: string;
  readonly passes: readonly string[];
  readonly calls: readonly string[];
}

const OPEN = ["--bind", "*", "--protected-mode", "no", "--tls-auth-clients", "no", ...TLS_FLAGS];

const { credentials: peerCredentials } = TlsSetup.open({
  config: Config.load({
    argv: [
      ...TLS_FLAGS,
      "--cluster-enabled",
      "yes",
      "--tls-cluster",
      "yes",
      "--tls-auto-reload-interval",
      "0",
    ],
    environment: {},
  }),
  clock: new SystemClock(),
  logger: createLogger({ level: "nothing", file: "" }),
})!;

/** Starts the process, and resolves when it has the key. */
async function start(
  process: ClusterProcess,
  protection: Protection,
  flags: readonly string[],
): Promise<Doors> {
  const { port, httpPort, sentinelPort, directory } = process;
  const isAllTls = protection.isAllTls === true;
  const doors = {
    port,
    httpPort,
    sentinelPort,
    isAllTls,
    tlsPort: freePort(),
    peerPort: process.peerPort,
    tlsPeerPort: freePort(),
    peerCredentials,
    member: undefined,
    socketPath: `${directory}.socket`,
    authority: authority.cert,
  };
  const peerTls = process.hasSentinel
    ? ["--tls-cluster", "optional", "--tls-peer-port", `${doors.tlsPeerPort}`]
    : [];
  process.launch([
    ...peerTls,
    ...OPEN,
    "--tls-port",
    `${doors.tlsPort}`,
    "--unixsocket",
    doors.socketPath,
    ...flags,
  ]);
  const writer = Object.values(protection.callers)[0]!;
  const isReady = async () => {
    if (!process.isRunning) throw new Error(`it has ended: ${process.lastWords}`);
    const reply = await askOver(connect(doors.socketPath), writer, "SET", KEY, VALUE);
    return reply === "OK" && (await ROUTE_ATTEMPTS["/readyz"](doors, writer));
  };
  await until("it serves", isReady, () => process.lastWords);
  return { ...doors, member: MemberFile.open(new DiskFileSystem(), directory)?.state };
}

async function attempt(kind: ProcessKind, name: string, doors: Doors): Promise<AccessOutcome[]> {
  const outcomes = [];
  for (const [label, caller] of Object.entries(PROTECTIONS[name]!.callers)) {
    const passes = [];
    for (const [door, tries] of Object.entries({ ...PORT_ATTEMPTS, ...ROUTE_ATTEMPTS }))
      if (await tries(doors, caller)) passes.push(door);
    outcomes.push({
      kind,
      protection: name,
      caller: label,
      passes,
      calls: await admittedCalls(doors, caller),
    });
  }
  return outcomes;
}

await Bun.$`ip link set lo up && ip address add ${OUTSIDE}/32 dev lo`;
const cluster = await DkvCluster.start({
  ...{ sets: 1, nodesPerSet: 1, writeQuorum: 1, absent: 1, hasHttp: true, hasSentinel: true },
  flags: ["--cluster-mode", "plain", "--appendfsync", "no"],
});
try {
  const outcomes: AccessOutcome[] = [];
  for (const [at, [name, protection]] of Object.entries(PROTECTIONS).entries()) {
    const { flags, isInherited } = protection;
    const place = [
      "--zookeeper",
      `127.0.0.1:${cluster.zookeeper.servers[0]!.clientPort}/dkv-${at}`,
    ];
    const [server, node] = [cluster.prepare(), cluster.prepare()];
    const gateway = cluster.prepareGateway();
    server.hasSentinel = false;
    const alone = ["--cluster-enabled", "no", "--zookeeper", "", ...flags];
    const [serverDoors, nodeDoors] = await Promise.all([
      start(server, protection, alone),
      start(node, protection, [...place, "--cluster-announce-ip", "127.0.0.1", ...flags]),
    ]);
    // The console of a gateway is off unless it is asked for.
    const own = [...place, "--http-console", "auto", ...(isInherited ? [] : flags)];
    const gatewayDoors = await start(gateway, protection, own);
    outcomes.push(
      ...(await attempt("standalone", name, serverDoors)),
      ...(await attempt("node", name, nodeDoors)),
      ...(await attempt("gateway", name, gatewayDoors)),
    );
    await Promise.all([server, node, gateway].map((each) => each.kill()));
  }
  await Bun.write(Bun.stdout, JSON.stringify(outcomes));
} finally {
  await cluster.stop();
  removeCertificates();
}
