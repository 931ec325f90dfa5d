/** The configuration of one machine of a new cluster, and its places in the Debian package (deploy/debian). */
import { isIPv6 } from "node:net";
import { join } from "node:path";
import { quoteArgument } from "../../config/quoting.ts";
import { isNodeFile } from "./machine-nodes.ts";

export const PLACES = {
  settings: "/etc/dkv",
  home: "/var/lib/dkv",
  data: "/var/lib/dkv/data",
  backups: "/var/backups/dkv",
  zookeeperSettings: "/etc/dkv-zookeeper",
  zookeeperData: "/var/lib/dkv-zookeeper",
  zookeeperProgram: "/usr/lib/dkv/zookeeper",
} as const;

/** All other files are dkv's, also those that the operator has added. */
export const ZOOKEEPER_FILES: ReadonlyMap<string, string> = new Map([
  ["zoo.cfg", PLACES.zookeeperSettings],
  ["zookeeper.pem", PLACES.zookeeperSettings],
  ["zookeeper-ca.pem", PLACES.zookeeperSettings],
  ["myid", PLACES.zookeeperData],
]);

/** Returns the path at which a file of a machine's folder is installed. */
export const targetOf = (name: string) => join(ZOOKEEPER_FILES.get(name) ?? PLACES.settings, name);

export const GATEWAY_FILE = "gateway.conf";
/** The name of a gateway's folder that is for any host, and that SSH never gets. */
export const ANY_GATEWAY = "any-gateway";

export const PORTS = {
  client: 6379,
  sentinel: 26_379,
  http: 8080,
  peer: 16_379,
  zookeeper: 2181,
  quorum: 2888,
  election: 3888,
} as const;

export interface SetupPlan {
  readonly hosts: readonly string[];
  /** The folder to create. */
  readonly out: string;
  /** Whether the ports of clients have TLS. The links between the machines always have. */
  readonly tls?: boolean;
  /** An existing ensemble. Undefined: each machine runs a server. */
  readonly zookeeper?: string;
  readonly backupTo?: string;
  /** One for each host. */
  readonly zones?: readonly string[] | undefined;
  /** The replica sets, each with a node on every host. Default: one, in a plain cluster. */
  readonly sets?: number;
  /** The hosts of applications. */
  readonly gateways?: readonly string[] | undefined;
}

const withPort = (host: string, port: number) => `${isIPv6(host) ? `[${host}]` : host}:${port}`;

/** Operators edit the settings, so no checksum can show that a copy is whole. The first line announces a last one instead. */
const FIRST_LINE = "# Written by dkv cluster init. Keep the line that marks the end.";
export const LAST_LINE = "# End of the generated settings.";

export const framed = (settings: string) => `${FIRST_LINE}\n${settings}${LAST_LINE}\n`;

/** Returns true if the text is only the beginning of a file that `cluster init` writes under this name. */
export function isCutShort(name: string, text: string): boolean {
  if (/^((dkv|gateway|secrets)\.conf|zoo\.cfg)$/.test(name))
    return FIRST_LINE.startsWith(text) || (text.includes(FIRST_LINE) && !text.includes(LAST_LINE));
  if (isNodeFile(name)) return text !== "" && isCutShort("dkv.conf", text);
  if (name === "backup.key") return /^[\da-f]{1,63}$/.test(text);
  if (!/^(node\.key|(node|ca|zookeeper|zookeeper-ca)\.pem)$/.test(name)) return false;
  const begun = text.match(/-----BEGIN /g)?.length ?? 0;
  const ended = text.match(/-----END [A-Z ]+-----/g)?.length ?? 0;
  return ended < Math.max(begun, name === "zookeeper.pem" ? 2 : 1);
}

export function dkvConf(plan: SetupPlan, index: number): string {
  const servers = plan.hosts.map((host) => withPort(host, PORTS.zookeeper));
  const backup =
    plan.backupTo === undefined
      ? "# backup-to s3://bucket/dkv"
      : `backup-to ${quoteArgument(plan.backupTo)}`;
  return framed(`# Edit this file in the folder of dkv cluster init, and run: dkv cluster apply
include secrets.conf
dir ${PLACES.data}

port ${plan.tls ? 0 : PORTS.client}
peer-port ${PORTS.peer}
sentinel-port ${(plan.sets ?? 1) > 1 ? 0 : PORTS.sentinel}
http-port ${PORTS.http}

cluster-enabled yes
cluster-mode plain
# Redis's hash, in case the cluster is sharded later. It cannot be changed.
cluster-slot-hash crc16
cluster-announce-ip ${plan.hosts[index]}
cluster-machine ${plan.hosts[index]}
availability-zone ${quoteArgument(plan.zones?.[index] ?? "")}
zookeeper ${quoteArgument(plan.zookeeper ?? `${servers.join(",")}/dkv`)}

${backup}
backup-key-file ${PLACES.settings}/backup.key

${linkTls(plan)}${plan.tls ? CLIENT_TLS : ""}`);
}

/** The operator's own ensemble needs a CA that only the operator has. With TLS for clients, a node starts only once that is decided. */
function linkTls({ zookeeper, tls }: SetupPlan): string {
  return `tls-cert-file ${PLACES.settings}/node.pem
tls-key-file ${PLACES.settings}/node.key
tls-ca-cert-file ${PLACES.settings}/ca.pem
# Clients log in by password.
tls-auth-clients no
tls-cluster yes
${tls ? "" : "tls-migrate no\n"}${zookeeper === undefined ? "" : "# "}zookeeper-tls yes
`;
}

const CLIENT_TLS = `
tls-port ${PORTS.client}
sentinel-tls yes
http-tls yes
http-console yes
`;

export function secretsConf(password: string, makeSecret: () => string): string {
  return framed(`requirepass ${password}
sentinel-password ${password}
cluster-secret ${makeSecret()}
zookeeper-auth dkv:${makeSecret()}
`);
}

const ZOOKEEPER_TLS = `secureClientPort=${PORTS.zookeeper}
serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory
sslQuorum=true
ssl.keyStore.location=${PLACES.zookeeperSettings}/zookeeper.pem
ssl.trustStore.location=${PLACES.zookeeperSettings}/zookeeper-ca.pem
ssl.quorum.keyStore.location=${PLACES.zookeeperSettings}/zookeeper.pem
ssl.quorum.trustStore.location=${PLACES.zookeeperSettings}/zookeeper-ca.pem
# New certificates apply without a restart: between the servers, and since ZooKeeper 3.8.1 for clients.
sslQuorumReloadCertFiles=true
client.certReload=true
# The CA signs only these machines. A check of their names would need reverse DNS.
ssl.hostnameVerification=false
ssl.quorum.hostnameVerification=false`;

export function zooCfg({ hosts }: SetupPlan, own: number): string {
  const servers = hosts
    .with(own, "0.0.0.0")
    .map((host, index) => `server.${index + 1}=${withPort(host, PORTS.quorum)}:${PORTS.election}`);
  // An editor's byte order mark would hide a setting in the first line from ZooKeeper.
  return framed(`# After a change, on one machine at a time: systemctl restart dkv-zookeeper
dataDir=${PLACES.zookeeperData}
# This machine is 0.0.0.0. Its name may resolve to 127.0.1.1 here, and the others would be told to dial that.
${servers.join("\n")}
# Followers notice a silent leader after 2 s.
tickTime=500
syncLimit=4
initLimit=40
maxSessionTimeout=40000
# The links for elections are idle for months. A firewall must not forget them, and a dead one has to end.
tcpKeepAlive=true
autopurge.purgeInterval=24
admin.enableServer=false
${ZOOKEEPER_TLS}
`);
}
