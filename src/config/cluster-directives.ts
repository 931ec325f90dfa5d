/** The directives of a cluster's node (directives.ts has the others). All times are in milliseconds. */
import { SLOT_HASHES } from "../base/slots/slot.ts";
import { fixed, settable } from "./directive.ts";
import { choice, integer, type Kind, looseText, memory, text, yesNo } from "./kinds.ts";

const PORT = { min: 0, max: 65_535 };
/** As many nodes as the document of a replica set holds. */
const COPIES = { min: 1, max: 32 };
const SETS_MAX = 1024;
const HOST = /^[A-Za-z0-9_.:-]{1,255}$/;
const SECRET_CHARACTERS_MIN = 16;
const CREDENTIALS = /^[^:\s]+:\S+$/;
/** Events of Sentinel are words between spaces, and its INFO has fields between commas. */
const MASTER_NAME = /^[A-Za-z0-9_.:@/-]{1,255}$/;
const PLACE_NAME = /^\P{C}{0,128}$/u;

/** What the documents of a cluster can hold as the address of a node. */
function host(label: string): Kind<string> {
  const kind = text(label);
  return {
    ...kind,
    parse(args, previous) {
      const parsed = kind.parse(args, previous);
      if ("error" in parsed || parsed.value === "" || HOST.test(parsed.value)) return parsed;
      return { error: "argument must be an address or a host name" };
    },
  };
}

function secret(): Kind<string> {
  const kind = text();
  return {
    ...kind,
    parse(args, previous) {
      const parsed = kind.parse(args, previous);
      if ("error" in parsed || parsed.value === "") return parsed;
      if (parsed.value.length >= SECRET_CHARACTERS_MIN) return parsed;
      return { error: `argument must have at least ${SECRET_CHARACTERS_MIN} characters` };
    },
  };
}

function credentials(): Kind<string> {
  const kind = text();
  return {
    ...kind,
    parse(args, previous) {
      const parsed = kind.parse(args, previous);
      if ("error" in parsed || parsed.value === "" || CREDENTIALS.test(parsed.value)) return parsed;
      return { error: "argument must be user:password" };
    },
  };
}

function masterName(): Kind<string> {
  const kind = text("name");
  return {
    ...kind,
    parse(args, previous) {
      const parsed = kind.parse(args, previous);
      if ("error" in parsed || MASTER_NAME.test(parsed.value)) return parsed;
      return { error: "argument must be 1 to 255 letters, digits or characters of _.:@/-" };
    },
  };
}

function placeName(): Kind<string> {
  const kind = looseText("name");
  return {
    ...kind,
    parse(args, previous) {
      const parsed = kind.parse(args, previous);
      if ("error" in parsed || PLACE_NAME.test(parsed.value)) return parsed;
      return { error: "argument must be at most 128 printable characters" };
    },
  };
}

export const CLUSTER = {
  "cluster-enabled": fixed("cluster", yesNo(), {
    default: "no",
    help: "Be a node of a cluster; `zookeeper` says which.",
  }),
  zookeeper: fixed("cluster", text("host:port[,host:port…][/path]"), {
    default: "",
    help: "Servers of the ZooKeeper ensemble that coordinates the cluster, and the path of the cluster there.",
  }),
  "zookeeper-auth": fixed("cluster", credentials(), {
    default: "",
    isSecret: true,
    help: "user:password for ZooKeeper's digest scheme. It may read and change the cluster metadata, as the login that follows from cluster-secret may. All nodes need the same.",
  }),
  "zookeeper-tls": fixed("cluster", yesNo(), {
    default: "no",
    help: "Connect to ZooKeeper with TLS; `zookeeper` then names its secureClientPort. Each server's certificate needs the host that is named there. A node with `tls-port` has to set it, unless ZooKeeper is on loopback.",
  }),
  "zookeeper-tls-ca-cert-file": fixed("cluster", text("path"), {
    default: "",
    help: "The CAs that sign ZooKeeper's certificates, as PEM. Empty: those of `tls-ca-cert-file` and `tls-ca-cert-dir`.",
  }),
  "zookeeper-tls-cert-file": fixed("cluster", text("path"), {
    default: "",
    help: "The certificate that this node shows to ZooKeeper. Empty: that of `tls-client-cert-file`, or else of `tls-cert-file`, or else none.",
  }),
  "zookeeper-tls-key-file": fixed("cluster", text("path"), {
    default: "",
    help: "The key of `zookeeper-tls-cert-file`.",
  }),
  "zookeeper-tls-key-file-pass": fixed("cluster", text(), {
    default: "",
    isSecret: true,
    help: "Password of that key; empty: it is not encrypted.",
  }),
  "peer-port": fixed("cluster", integer(PORT, "integer, 0 = automatic"), {
    default: "0",
    help: "TCP port for the other nodes. Automatic: port + 10000; with `port 0`, tls-port + 10000.",
  }),
  "tls-cluster": fixed("cluster", choice("no", "optional", "yes"), {
    default: "no",
    help: "TLS between nodes, with certificates on both sides; it needs a cluster-secret. `yes`: peer-port has TLS, and no link is in plaintext. `optional`: a step for a running cluster; see docs/tls.md. A node with `tls-port` that other machines reach has to set it.",
  }),
  "tls-migrate": fixed("cluster", choice("auto", "no"), {
    default: "auto",
    help: "`auto`: MIGRATE uses TLS with `tls-cluster yes`, as in Redis. `no`: it never does.",
  }),
  "tls-replication": fixed("cluster", yesNo(), {
    default: "no",
    help: "TLS to the master of REPLICAOF. In a cluster, replication uses the links between nodes, so `yes` also turns `tls-cluster no` into `yes`.",
  }),
  "tls-cluster-name": fixed("cluster", host("name"), {
    default: "",
    help: "A name that the certificates of all nodes have. Empty: each certificate needs its node's cluster-announce-hostname, or else its announced address.",
  }),
  "tls-peer-port": fixed("cluster", integer(PORT, "integer, 0 = automatic"), {
    default: "0",
    help: "Second TCP port for the other nodes, with TLS; only with `tls-cluster optional`. Automatic: peer-port + 1000.",
  }),
  "replication-factor": fixed("cluster", integer(COPIES), {
    default: "3",
    help: "Copies of the data, the primary's included. 1: no replicas, so a lost disk is lost data.",
  }),
  "write-quorum": fixed("cluster", integer(COPIES), {
    default: "2",
    help: "Copies that must hold a write before it is acknowledged, the primary's included; at most replication-factor. 1: an acknowledged write can be lost with its primary.",
  }),
  "replica-priority": settable("cluster", integer({ min: 0, max: 2 ** 31 - 1 }), {
    default: "100",
    help: "When a replica set needs a primary, the member with the lowest number comes first. 0: this node is the primary only while no other member can be, and hands over as soon as one can.",
  }),
  "cluster-replica-no-failover": settable("cluster", yesNo(), {
    default: "no",
    help: "`yes`: the same as replica-priority 0, except that CLUSTER FAILOVER makes this node the primary, and it then stays so.",
  }),
  "cluster-initial-sets": fixed("cluster", integer({ min: 1, max: SETS_MAX }), {
    default: "1",
    help: "Replica sets among which the slots are divided when the cluster is made.",
  }),
  "availability-zone": fixed("cluster", placeName(), {
    default: "",
    help: "The zone, room or rack of this node. The copies of a replica set are spread over zones, and clients may prefer replicas in their own. Empty: the node is in no zone.",
  }),
  "cluster-machine": fixed("cluster", placeName(), {
    default: "",
    help: "The machine of this node. Within zones, copies are spread over machines. Empty: nodes on one running kernel are on one machine, also in containers. Name it where virtual machines share a host.",
  }),
  "cluster-spread-wait": settable("cluster", integer({ min: -1, max: 86_400_000 }), {
    default: "-1",
    help: "Milliseconds after the arrival of the last node until a new replica set is formed although its copies share a zone or a machine. 0: at once. -1: 60000 if nodes of three zones are there, otherwise 0.",
  }),
  "cluster-spread-primaries": settable("cluster", yesNo(), {
    default: "no",
    help: "A primary hands over if that spreads the primaries more evenly over zones and machines.",
  }),
  "cluster-mode": fixed("cluster", choice("sharded", "plain"), {
    default: "sharded",
    help: "The mode in which a new cluster begins. `sharded`: clients see Redis Cluster, and slots are divided among replica sets. `plain`: one replica set has all keys and databases, and each node looks like a standalone Redis.",
  }),
  "cluster-slot-hash": fixed("cluster", choice(...SLOT_HASHES), {
    default: "crc32",
    help: "The hash that places keys in slots. A directory and a cluster keep the one that they were made with, and refuse a node with the other. `crc16` is Redis's: stock cluster clients then send each command straight to its owner. `crc32`: most of their commands are forwarded.",
  }),
  "cluster-write-in-doubt": settable("cluster", choice("auto", "error", "close"), {
    default: "auto",
    help: "What a client gets if its node cannot give the reply to a command, as after a failover. `error`: TRYAGAIN if nothing was written, and UNKNOWN if the outcome stays unknown. `close`: its connection ends after the earlier replies. Most libraries then send the command again without an error, and may write twice. `auto` is `error`.",
  }),
  "cluster-redirect": settable("cluster", choice("auto", "moved", "forward"), {
    default: "auto",
    help: "What happens to a command whose slot another node owns. `forward`: that node executes it, and this one relays the reply. `moved`: the client is told to go there. `auto`: it depends on the client; see docs/clients.md.",
  }),
  "cluster-lease": fixed("cluster", integer({ min: 50, max: 60_000 }), {
    default: "500",
    help: "Milliseconds for which replicas let their primary serve reads without asking them. A failover waits at least so long.",
  }),
  "cluster-writer-timeout": fixed("cluster", integer({ min: 200, max: 60_000 }), {
    default: "700",
    help: "Milliseconds of silence after which replicas replace their primary, as down-after-milliseconds of Sentinel. A primary whose process has ended is replaced without that wait. Raise it on all nodes if busy machines or a slow network cause failovers.",
  }),
  "read-mode": settable("cluster", choice("lease", "quorum"), {
    default: "lease",
    help: "How a primary makes sure that its reads are the newest. `lease`: replicas have promised it for a while. `quorum`: it asks them each time, so that not even a clock that runs wrong makes a read stale.",
  }),
  "replica-reads": settable("cluster", choice("confirmed", "stale"), {
    default: "confirmed",
    help: "How a replica answers READONLY connections. `confirmed`: after it has applied all that its primary has committed, so no read goes back in time. `stale`: at once, with data that may be some milliseconds old. CLIENT READS chooses for one connection.",
  }),
  "replica-serve-stale-data": settable("cluster", yesNo(), {
    default: "no",
    help: "Whether a replica that does not hear its primary answers READONLY connections, with old data. `no`: it forwards their reads to the next primary, as soon as there is one. Client libraries repeat commands at such connections when a primary fails. An explicit `replica-reads confirmed` overrides `yes`.",
  }),
  "cluster-quorum-timeout": settable("cluster", integer({ min: 100, max: 600_000 }), {
    default: "5000",
    help: "Milliseconds that a command waits for its quorum. Then a write that was not begun answers NOREPLICAS, and a read TRYAGAIN. A write that was begun waits for its outcome six times as long, up to 30 s, and then answers UNKNOWN. A node that forwards a command waits as long for a primary, but at least 3 s, and then answers TRYAGAIN.",
  }),
  "cluster-checkpoint-rate": settable("cluster", memory({ min: 0, max: 2 ** 40 }), {
    default: "64mb",
    help: "Bytes a second at which a primary sends its SSTables to a node that is empty, or too far behind for the log that is kept; 0 = as fast as it goes, and at least 256 KiB. One node gets them at a time.",
  }),
  "cluster-auto-rebalance": settable("cluster", yesNo(), {
    default: "no",
    help: "As soon as there are replication-factor spares, they form one more replica set, and it gets its share of the slots.",
  }),
  "cluster-move-rate": settable("cluster", memory({ min: 0, max: 2 ** 40 }), {
    default: "64mb",
    help: "Bytes a second at which a primary sends keys of slots that move to another replica set; 0 = as fast as it goes.",
  }),
  "cluster-move-receive-rate": settable("cluster", memory({ min: 0, max: 2 ** 40 }), {
    default: "0",
    help: "Bytes a second that a primary takes from all moves of slots to its replica set together, in equal shares; 0 = as fast as it goes.",
  }),
  "cluster-zookeeper-session-timeout": fixed("cluster", integer({ min: 1000, max: 600_000 }), {
    default: "10000",
    help: "Milliseconds after which the ensemble gives a silent node up.",
  }),
  "cluster-secret": fixed("cluster", secret(), {
    default: "",
    isSecret: true,
    help: `Shared by all nodes, which prove to each other that they know it; at least ${SECRET_CHARACTERS_MIN} characters. It also protects the metadata in ZooKeeper. Only a cluster on loopback whose clients need no login may have none.`,
  }),
  "cluster-secret-also": fixed("cluster", secret(), {
    default: "",
    isSecret: true,
    help: "A second secret, which this node accepts, and dials with if a peer refuses the first. SIGHUP reads both again.",
  }),
  "cluster-secret-optional": fixed("cluster", yesNo(), {
    default: "no",
    help: "`yes`: links without a secret work, too, so any process is taken for a node. It is the step by which a running cluster gets its first secret.",
  }),
  "cluster-secret-file": fixed("cluster", text("path"), {
    default: "",
    help: "File with the cluster-secret, instead of it.",
  }),
  "cluster-announce-role": settable("cluster", choice("auto", "actual", "primary"), {
    default: "auto",
    help: "The role in INFO and HELLO of a plain cluster's node. `primary`: every node says that it is a master without replicas, for clients that look for one behind a balancer, such as Valkey GLIDE; not with HAProxy's check or Sentinel clients. `auto`: `primary` for StackExchange.Redis, unless it follows Sentinel, and `actual` for all others. ROLE, INFO dkv and the metrics always show the actual role.",
  }),
  "cluster-announce-ip": fixed("cluster", host("address"), {
    default: "",
    help: "Address that clients and nodes are told. Empty: the one that this node finds on its interfaces.",
  }),
  "cluster-announce-hostname": fixed("cluster", host("host name"), {
    default: "",
    help: "Host name that clients are told besides the address.",
  }),
  "cluster-announce-port": fixed("cluster", integer(PORT, "integer, 0 = automatic"), {
    default: "0",
    help: "Port that clients are told. Automatic: port.",
  }),
  "cluster-announce-tls-port": fixed("cluster", integer(PORT, "integer, 0 = automatic"), {
    default: "0",
    help: "Port that clients with TLS are told. Automatic: tls-port.",
  }),
  "cluster-preferred-endpoint-type": settable(
    "cluster",
    choice("ip", "hostname", "unknown-endpoint"),
    {
      default: "ip",
      help: "How nodes are named to clients. `hostname`: by their cluster-announce-hostname, if they have one; clients with TLS check that name. `unknown-endpoint`: MOVED and the maps of slots name only ports.",
    },
  ),
  "cluster-announce-peer-port": fixed("cluster", integer(PORT, "integer, 0 = automatic"), {
    default: "0",
    help: "Port that nodes are told. Automatic: peer-port.",
  }),
  "cluster-announce-tls-peer-port": fixed("cluster", integer(PORT, "integer, 0 = automatic"), {
    default: "0",
    help: "Port for TLS that nodes are told with `tls-cluster optional`. Automatic: tls-peer-port.",
  }),
  "cluster-announce-sentinel-port": fixed("cluster", integer(PORT, "integer, 0 = automatic"), {
    default: "0",
    help: "Sentinel port that clients are told. Automatic: sentinel-port.",
  }),
  "sentinel-port": fixed("cluster", integer(PORT), {
    default: "0",
    help: "TCP port on which this node answers as Redis Sentinel does, and names the primary of a plain cluster; usually 26379. 0: none.",
  }),
  "sentinel-master-name": fixed("cluster", masterName(), {
    default: "mymaster",
    help: "Name by which clients ask the Sentinel port for the primary; all nodes need the same.",
  }),
  "sentinel-password": fixed("cluster", text(), {
    default: "",
    isSecret: true,
    help: "Password of the Sentinel port, where requirepass does not apply. Empty: none, and in protected mode that port serves only clients of the same machine.",
  }),
  "sentinel-password-also": fixed("cluster", text(), {
    default: "",
    isSecret: true,
    help: "A second password of the Sentinel port. SIGHUP reads both again.",
  }),
};
