import { describe, expect, test } from "bun:test";
import {
  type ClusterSettings,
  clusterSettings,
  linkSettings,
  peerTlsOf,
} from "../../../src/app/node/cluster-settings.ts";
import { secretOf } from "../../../src/app/shared/cluster-secret.ts";
import { Config } from "../../../src/config/config.ts";

function settingsOf(
  flags: readonly string[],
  text = "",
  addresses: readonly string[] = ["10.1.2.3"],
): ClusterSettings {
  const config = Config.load({ argv: ["--cluster-enabled", "yes", ...flags], environment: {} });
  return clusterSettings(config, { addresses, readText: () => text });
}

const SECRET = "--cluster-secret 0123456789abcdef";
const ZOOKEEPER = `--zookeeper zk1:2181,zk2/dkv ${SECRET}`.split(" ");

describe("clusterSettings", () => {
  test("ports and addresses follow from each other", () => {
    const { announced, peerAddress, zookeeper } = settingsOf([...ZOOKEEPER, "--port", "7000"]);
    expect(announced).toEqual({ host: "10.1.2.3", port: 7000, peerPort: 17_000, hostname: "" });
    expect(peerAddress).toEqual({ host: "0.0.0.0", port: 17_000 });
    expect(zookeeper.chroot).toBe("/dkv");
  });

  test("a machine with IPv6 only listens for peers there, and announces that address", () => {
    const { announced, peerAddress, otherPeerHosts } = settingsOf(ZOOKEEPER, "", ["2001:db8::7"]);
    expect(announced.host).toBe("2001:db8::7");
    expect([peerAddress.host, ...otherPeerHosts]).toEqual(["0.0.0.0", "::"]);
  });

  test("a node that listens on everything never announces a loopback address", () => {
    expect(() => settingsOf(ZOOKEEPER, "", [])).toThrow("set cluster-announce-ip");
    const told = [...ZOOKEEPER, "--cluster-announce-ip", "192.0.2.1"];
    expect(settingsOf(told, "", []).announced.host).toBe("192.0.2.1");
  });

  test("a node that listens on one address announces it, unless it is told another", () => {
    const bind = [...ZOOKEEPER, "--port", "7000", "--bind", "127.0.0.1"];
    expect(settingsOf(bind).announced.host).toBe("127.0.0.1");
    expect(settingsOf(bind).peerAddress.host).toBe("127.0.0.1");
    const other = ["--cluster-announce-ip", "192.0.2.1", "--cluster-announce-port", "1"];
    expect(settingsOf([...bind, ...other]).announced).toMatchObject({ host: "192.0.2.1", port: 1 });
  });

  test("peers are listened for where clients are, and nowhere else", () => {
    const hostsOf = (bind: string) => {
      const settings = settingsOf([...ZOOKEEPER, "--bind", bind]);
      return [settings.peerAddress.host, ...settings.otherPeerHosts];
    };
    expect(hostsOf("10.0.0.5 127.0.0.1")).toEqual(["10.0.0.5", "127.0.0.1"]);
    expect(hostsOf("127.0.0.1 -::1")).toEqual(["127.0.0.1"]);
    expect(hostsOf("-10.0.0.5")).toEqual(["10.0.0.5"]);
    expect(hostsOf("* -::*")).toEqual(["0.0.0.0"]);
    const { announced } = settingsOf([...ZOOKEEPER, "--bind", "127.0.0.1 10.0.0.5"]);
    expect(announced.host).toBe("10.0.0.5");
  });

  test("the secret comes from its file, without the line's end", () => {
    const read = (text: string, ...flags: string[]) => {
      const config = Config.load({
        argv: ["--cluster-secret-file", "/f", ...flags],
        environment: {},
      });
      return secretOf(config, { readText: () => text });
    };
    expect(read("sixteen-characters\n")).toBe("sixteen-characters");
    expect(() => read("short\n")).toThrow("at least 16 characters");
    expect(() => read("", "--cluster-secret", "sixteen-characters")).toThrow("both set");
    const published = "of-one-machine-only: set CLUSTER_SECRET_FILE to a file with another one";
    expect(() => read(published)).toThrow("is public");
  });

  test("cluster-writer-timeout makes members wait longer for their writer, and the writer for them", () => {
    expect(settingsOf(ZOOKEEPER).replication).toMatchObject({ suspicionMs: 700, lossMs: 5000 });
    const { replication } = settingsOf([...ZOOKEEPER, "--cluster-writer-timeout", "4000"]);
    expect(replication).toMatchObject({ suspicionMs: 4000, lossMs: 12_000 });
  });

  test("a short lease is renewed more often than by default", () => {
    const { replication } = settingsOf([...ZOOKEEPER, "--cluster-lease", "50"]);
    expect(replication).toMatchObject({ leaseMs: 50, heartbeatMs: 10 });
  });

  test.each([
    [[], "needs zookeeper"],
    [[...ZOOKEEPER, "--port", "0"], "needs a port"],
    [[...ZOOKEEPER, "--port", "60000"], "peer-port would be 70000"],
    [[...ZOOKEEPER, "--write-quorum", "4"], "more than replication-factor 3"],
    [[...ZOOKEEPER, "--engine-segment-bytes", "128mb"], "at most 64mb"],
    [[...ZOOKEEPER, "--zookeeper", "zk1:port"], "expected host:port"],
  ])("%p is refused", (flags, message) => {
    expect(() => settingsOf(flags)).toThrow(message);
  });
});

describe("no link gives more than the clients' port", () => {
  const LOCAL = "--zookeeper 127.0.0.1,localhost,[::1] --bind 127.0.0.1";
  const of = (flags: string) => settingsOf(flags.trim().split(" "));

  test("a cluster on loopback whose clients need no login has no need of a secret", () => {
    expect(of(LOCAL).announced.host).toBe("127.0.0.1");
    expect(of(`${LOCAL} --tls-port 7100 --tls-auth-clients no`).announced.tlsPort).toBe(7100);
  });

  test.each([
    ["--bind *", "reach the peer port"],
    ["--bind 10.1.2.3", "reach the peer port"],
    ["--cluster-announce-ip 10.1.2.3", "reach the peer port"],
    ["--zookeeper 127.0.0.1,zk2", "zookeeper is not on loopback"],
    ["--zookeeper 127.example.com --zookeeper-auth a:b", "zookeeper is not on loopback"],
    ["--requirepass sesame", "need a password"],
    ["--requirepass sesame --cluster-secret-optional yes", "need a password"],
    ["--user app on", "has users"],
    ["--aclfile /users.acl", "has users"],
    ["--rename-command FLUSHALL hidden", "rename-command"],
    ["--tls-port 7100 --tls-cluster no", "need a certificate"],
  ])("a node with %s starts only with a secret", (flags, reason) => {
    expect(() => of(`${LOCAL} ${flags}`)).toThrow(reason);
    expect(of(`${LOCAL} ${flags} ${SECRET}`).announced.peerPort).toBe(16_379);
  });

  test("a gateway reaches another machine only with a secret", () => {
    const start = (flags: string) => {
      const config = Config.load({ argv: flags.split(" "), environment: {} });
      return linkSettings(config, { addresses: [], readText: () => "" });
    };
    expect(() => start("--zookeeper zk1")).toThrow("needs a secret");
    expect(start(`--zookeeper zk1 ${SECRET}`)).toEqual({ peerTls: undefined });
  });

  test.each([
    ["--bind *", "tls-cluster"],
    ["--zookeeper zk1", "zookeeper-tls"],
  ])("with TLS for clients and %s, links in clear need %s no", (flags, directive) => {
    const given = `${LOCAL} ${SECRET} --tls-port 7100 ${flags}`;
    expect(() => of(given)).toThrow(`Set ${directive} yes`);
    for (const value of ["yes", "no"])
      expect(of(`${given} --${directive} ${value}`).announced.tlsPort).toBe(7100);
  });
});

describe("clusterSettings with TLS", () => {
  const of = (flags: string) =>
    settingsOf(`--zookeeper localhost --tls-cluster no ${flags}`.split(" "));

  test.each<[string, object]>([
    ["--port 7000 --tls-port 7100", { port: 7000, tlsPort: 7100, peerPort: 17_000 }],
    ["--port 0 --tls-port 7100", { port: 7100, tlsPort: 7100, peerPort: 17_100 }],
    [
      "--tls-port 7100 --cluster-announce-port 1 --cluster-announce-tls-port 2",
      { port: 1, tlsPort: 2, peerPort: 16_379 },
    ],
    [
      "--port 0 --tls-port 7100 --cluster-announce-port 1",
      { port: 1, tlsPort: 1, peerPort: 17_100 },
    ],
    ["--cluster-announce-tls-port 2", { port: 6379, peerPort: 16_379 }],
    ["--tls-cluster optional", { port: 6379, peerPort: 16_379, tlsPeerPort: 17_379 }],
    [
      "--tls-cluster optional --cluster-announce-tls-peer-port 3",
      { port: 6379, peerPort: 16_379, tlsPeerPort: 3 },
    ],
    [
      "--tls-cluster yes --cluster-announce-peer-port 3",
      { port: 6379, peerPort: 3, tlsPeerPort: 3 },
    ],
    ["--tls-replication yes", { port: 6379, peerPort: 16_379, tlsPeerPort: 16_379 }],
    [
      "--tls-replication yes --tls-cluster optional --tls-peer-port 4",
      { port: 6379, peerPort: 16_379, tlsPeerPort: 4 },
    ],
  ])("a node with %s announces %j", (flags, ports) => {
    const announced: object = of(`${SECRET} ${flags}`).announced;
    expect(announced).toEqual({ host: "10.1.2.3", hostname: "", ...ports });
  });

  test.each([
    ["--tls-cluster optional", "give all nodes the same cluster-secret"],
    ["--tls-replication yes", "give all nodes the same cluster-secret"],
    [`${SECRET} --tls-cluster yes --cluster-secret-optional yes`, "remove cluster-secret-optional"],
    [`${SECRET} --tls-cluster optional --peer-port 65000`, "tls-peer-port would be 66000"],
    [`${SECRET} --tls-cluster optional --tls-peer-port 16379`, "another port than peer-port"],
  ])("a node with %s does not start", (flags, error) => {
    expect(() => of(flags)).toThrow(error);
  });

  test("a server by itself takes tls-cluster and tls-replication, and needs nothing for them", () => {
    const argv = ["--tls-cluster", "yes", "--tls-replication", "yes"];
    expect(peerTlsOf(Config.load({ argv, environment: {} }))).toBe("no");
  });
});
