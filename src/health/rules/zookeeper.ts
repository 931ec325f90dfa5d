/**
 * Rules for the servers of ZooKeeper, and for the lookups of names.
 *
 * Each node looks at the servers at its own times. Two nodes disagree about a server only if their times overlap. Otherwise the
 * server has changed, and the later look is right.
 */
import { type CertificateLife, expiryText, readDue } from "../../base/net/certificate-life.ts";
import {
  isInQuorum,
  isSplit,
  serverName,
  takesSessions,
} from "../../base/reports/ensemble-report.ts";
import { counted, listText } from "../../base/text/figures.ts";
import { addressOf } from "../../base/text/typed-words.ts";
import {
  type AnsweringNode,
  countedNodes,
  isAnswering,
  nowMsAt,
  type Observation,
} from "../observation.ts";
import { clusterRule, type FindingWords, type HealthRule, nodeRule } from "../rule.ts";
import { isLeaving, serversAtStake } from "../server-places.ts";

/** The looks that one check asks for begin within this time of each other. */
const OVERLAP_MS = 1000;
/** A server at this address runs beside all nodes, or is reached through a tunnel. Its machine is not known. */
const LOOPBACK = ["127.0.0.1", "::1"];

const STATE_TEXTS: Readonly<Record<string, string>> = {
  "no-quorum": "it runs without a leader",
  refusing: "it closes each connection",
  "tls-failed": "TLS fails",
  unreachable: "it does not answer",
  unresolved: "its name has no address",
};

/** One server as one node has seen it. */
interface Sighting {
  readonly node: AnsweringNode;
  readonly name: string;
  readonly host: string;
  readonly address: string;
  readonly state: string;
  readonly reason: string | undefined;
  /** The first and the last look with this result, on the observer's monotonic clock. */
  readonly firstMs: number;
  readonly lastMs: number;
  /** NaN if it has shown none. */
  readonly certificateEndMs: number;
  readonly certificateDue: CertificateLife;
}

function sightingsOf(node: AnsweringNode): Sighting[] {
  const { info } = node;
  const lastMs = info.atMs - (info.number("zookeeper_look_ms_ago") ?? 0);
  const servers = info.list("zookeeper_server").map((parts) => ({
    node,
    host: parts.get("host") ?? "",
    port: Number(parts.get("port")),
    address: parts.get("ip") ?? "",
    state: parts.get("state") ?? "",
    reason: parts.get("reason"),
    firstMs: lastMs - Number(parts.get("steady_ms")),
    lastMs,
    certificateEndMs: 1000 * Number(parts.get("certificate_end_time")),
    certificateDue: readDue(parts),
  }));
  return servers.map((server) => ({ ...server, name: serverName(server, servers) }));
}

/** Returns the sightings of each node that has looked, the latest first. */
function looksOf(observation: Observation): Sighting[][] {
  const looks = countedNodes(observation).filter(isAnswering).map(sightingsOf);
  return looks.filter(({ length }) => length > 0).sort((a, b) => b[0]!.lastMs - a[0]!.lastMs);
}

/** Returns the sightings of each server whose troubles count, the latest first. */
function serversOf(observation: Observation): Sighting[][] {
  const byName = Map.groupBy(looksOf(observation).flat(), ({ name }) => name);
  const all = [...byName].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, sightings]) => sightings);
  return all.filter((sightings) => !sightings.some((each) => isLeaving(each, observation)));
}

/** Returns the sightings of trouble with a server that has served another node at the same time. */
function contradicted(sightings: readonly Sighting[]): Sighting[] {
  const good = sightings.filter(({ state }) => takesSessions(state));
  return sightings.filter(
    ({ state, firstMs, lastMs }) =>
      !takesSessions(state) &&
      good.some((each) => each.firstMs < lastMs && firstMs < each.lastMs + OVERLAP_MS),
  );
}

function causeOf({ state, reason }: Sighting): string {
  return `${STATE_TEXTS[state] ?? state}${reason === undefined ? "" : ` (${reason})`}`;
}

function findDown(observation: Observation): FindingWords[] {
  return serversOf(observation).flatMap((sightings) => {
    const latest = sightings[0]!;
    if (takesSessions(latest.state) || contradicted(sightings).length > 0) return [];
    return {
      title: `ZooKeeper's server ${latest.name} is not in the quorum: ${causeOf(latest)}.`,
      advice: `Start it, or read its log: \`journalctl -u dkv-zookeeper\` on ${latest.host}. Check its myid, zoo.cfg and ports. Until then, stop no other server of ZooKeeper.`,
      subjects: [],
    };
  });
}

function findUnreachable(observation: Observation): FindingWords[] {
  return serversOf(observation).flatMap((sightings) => {
    const cutOff = contradicted(sightings);
    const [first] = cutOff;
    if (first === undefined) return [];
    const subjects = cutOff.map(({ node }) => node.address).toSorted();
    return {
      title: `ZooKeeper's server ${first.name} serves other nodes, but not ${listText(subjects)}: ${causeOf(first)}.`,
      advice:
        "After the loss of a machine, such a node may get no session. Check the firewall, DNS and certificates between the two.",
      subjects,
    };
  });
}

function findExpiring(observation: Observation): FindingWords[] {
  return serversOf(observation).flatMap((sightings) => {
    const latest = sightings.find(({ certificateEndMs }) => !Number.isNaN(certificateEndMs));
    const end =
      latest &&
      expiryText(latest.certificateEndMs, latest.certificateDue, nowMsAt(latest.node, observation));
    if (latest === undefined || end === undefined) return [];
    return {
      title: `The certificate of ZooKeeper's server ${latest.name} ${end}.`,
      advice: `On ${latest.host}, renew the file that ssl.keyStore.location in zoo.cfg names, and restart ZooKeeper. After \`dkv cluster install\` it is /etc/dkv-zookeeper/zookeeper.pem, not node.pem.`,
      subjects: [],
    };
  });
}

/** Returns the servers with a vote: by the ensemble's configuration, and as far as the node's directive leads to them. */
function voterCounts(look: readonly Sighting[]): { all: number; listed: number } {
  const listed = look.filter(({ state }) => state !== "observer").length;
  return { all: look[0]!.node.info.number("zookeeper_voters") ?? listed, listed };
}

/** Returns the servers of a machine without which the others are no majority, even if all of them run. */
function vitalServers(look: readonly Sighting[], observation: Observation): Sighting[] | undefined {
  const placed = look.filter(
    ({ state, address }) => isInQuorum(state) && !LOOPBACK.includes(address),
  );
  const machines =
    observation.without === undefined
      ? [...Map.groupBy(placed, ({ address }) => address).values()]
      : [serversAtStake(placed, observation)];
  return machines.find(({ length }) => length > 0 && 2 * length >= voterCounts(look).all);
}

export const ZOOKEEPER_RULES: readonly HealthRule[] = [
  clusterRule({
    name: "zookeeper-split",
    weight: "critical",
    advice:
      "Nodes may get different metadata. List all servers in each zoo.cfg, and only those in the directive `zookeeper`. Start a server that ran by itself with an empty data directory.",
    finds(observation) {
      const split = looksOf(observation).find((look) => isSplit(look.map(({ state }) => state)));
      const heads = split?.filter(({ state }) => state === "leader" || state === "standalone");
      const named = heads?.map(({ name, state }) => `${name} (${state})`);
      return named && `ZooKeeper's servers are not one ensemble: ${listText(named)}.`;
    },
  }),
  {
    name: "zookeeper-server-down",
    weight: "warning",
    alert: "DkvZooKeeperServerDown",
    find: findDown,
  },
  {
    name: "zookeeper-server-unreachable",
    weight: "warning",
    alert: "DkvZooKeeperServerDown",
    needsOthers: true,
    find: findUnreachable,
  },
  nodeRule({
    name: "zookeeper-port-closed",
    weight: "warning",
    says: [
      "is on a machine whose ZooKeeper cannot reach another server",
      "are on machines whose ZooKeeper cannot reach another server",
    ],
    advice:
      "After the loss of a machine, the other servers may form no quorum. Open both ports of each `server.N` in zoo.cfg between all servers, in both directions.",
    finds({ info }, observation) {
      const closed = info.list("zookeeper_closed_port").flatMap((parts) => {
        const host = parts.get("host") ?? "";
        if (isLeaving({ host, address: parts.get("ip") ?? "" }, observation)) return [];
        return `${parts.get("use")} port ${addressOf({ host, port: Number(parts.get("port")) })}`;
      });
      return closed.join(", ");
    },
  }),
  {
    name: "zookeeper-certificate-expiring",
    weight: "warning",
    alert: "DkvCertificateExpires",
    find: findExpiring,
  },
  nodeRule({
    name: "zookeeper-tls-file-expiring",
    weight: "warning",
    alert: "DkvCertificateExpires",
    says: ["needs a new file for TLS to ZooKeeper", "need a new file for TLS to ZooKeeper"],
    advice: "Replace that file on the node. It reads the new one by itself.",
    finds(node, observation) {
      const texts = node.info.list("zookeeper_tls_file").flatMap((file) => {
        const directive = file.get("directive") ?? "";
        // The rule certificate-expiring covers the files that also serve clients or other nodes.
        if (directive.startsWith("tls-") && node.figures.certificateEndMs !== undefined) return [];
        const end = expiryText(
          1000 * Number(file.get("end_time")),
          readDue(file),
          nowMsAt(node, observation),
        );
        return end === undefined ? [] : `\`${directive}\` ${end}`;
      });
      return texts.join(", ");
    },
  }),
  clusterRule({
    name: "zookeeper-at-risk",
    weight: "notice",
    failsCheck: true,
    advice: "No primary is replaced then. Run three servers of ZooKeeper, on three machines.",
    finds(observation) {
      const vital = looksOf(observation)
        .map((look) => vitalServers(look, observation))
        .find(Boolean);
      const names = vital?.map(({ name }) => name);
      const isCertain =
        observation.without === undefined || vital?.every((each) => isLeaving(each, observation));
      if (isCertain) return names && `ZooKeeper stops without the machine of ${listText(names)}.`;
      return (
        names &&
        `ZooKeeper stops without ${listText(names)}, and the nodes cannot rule out that this machine runs ${names.length > 1 ? "them" : "it"}.`
      );
    },
  }),
  clusterRule({
    name: "zookeeper-servers-unlisted",
    weight: "notice",
    failsCheck: true,
    advice:
      "Nodes cannot check the others, or turn to them. Name each server in the directive `zookeeper`, and start any whose name is missing in DNS.",
    finds(observation) {
      const counts = looksOf(observation).map(voterCounts);
      const short = counts.find(({ all, listed }) => listed < all);
      return (
        short &&
        `ZooKeeper has ${counted(short.all, "voting server")}, and the directive \`zookeeper\` leads to ${short.listed}.`
      );
    },
  }),
  nodeRule({
    name: "zookeeper-names-unanswered",
    weight: "warning",
    says: ["gets no answer from DNS for ZooKeeper", "get no answer from DNS for ZooKeeper"],
    advice:
      "Without their names, ZooKeeper's servers cannot elect a leader. Bring a name server back, or put the names into /etc/hosts.",
    finds: ({ info }) => info.text("dns_unanswered_host"),
  }),
  nodeRule({
    name: "dns-failing",
    weight: "notice",
    says: ["has trouble with DNS", "have trouble with DNS"],
    advice:
      "A running node uses the last addresses, but starts and tools wait. Check each name server in /etc/resolv.conf.",
    finds: ({ info }) => info.text("dns_problem"),
  }),
];
