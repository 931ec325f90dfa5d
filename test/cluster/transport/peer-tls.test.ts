import { afterEach, describe, expect, test } from "bun:test";
import * as net from "node:net";
import * as tls from "node:tls";
import { TlsCredentials, type TlsSettings } from "../../../src/base/net/tls-credentials.ts";
import type { PeerTarget } from "../../../src/cluster/transport/transport.ts";
import { type TestCertificate, testCertificates } from "../../support/certificates.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { testTransport } from "./transport-contract.ts";
import { type SocketNode, startNode, until } from "./transport-support.ts";

const LIMITS = { backoffMinMs: 5, backoffMaxMs: 20, queueBytes: 1 << 20, windowBytes: 1 << 20 };
/** At this time `expired` was valid, so a node could start with it. */
const LOADED_MS = Date.now() - 36 * 3_600_000;
const { authority, server, client, foreign, expired } = testCertificates();

type Setting = "no" | "optional" | "yes";
type Changes = NonNullable<Parameters<typeof startNode>[1]>;

function settingsOf({ certFile, keyFile }: TestCertificate): TlsSettings {
  const file = (path: string) => ({ name: "a file", path });
  return {
    server: { certificate: file(certFile), key: file(keyFile), passphrase: "" },
    client: undefined,
    authorityFile: file(authority.certFile),
    authorityDirectory: file(""),
    authoritiesNeededBy: "TLS between nodes",
    dials: true,
    // The setting for clients does not apply to nodes.
    clientCertificates: "no",
    protocols: [],
    ciphers: "",
    prefersServerCiphers: false,
  };
}

function tlsOf(certificate = server, name = "") {
  const credentials = new TlsCredentials(settingsOf(certificate), LOADED_MS);
  return { credentials, name, secondPort: undefined };
}

const cleanups: (() => void)[] = [];
afterEach(() => {
  for (const cleanUp of cleanups.splice(0)) cleanUp();
});

function start(name: string, changes: Changes = {}): SocketNode {
  const node = startNode(name, { limits: LIMITS, tls: tlsOf(), ...changes });
  cleanups.push(() => node.transport.stop());
  return node;
}

function startWith(name: string, setting: Setting): SocketNode {
  const secondPort = setting === "optional" ? 0 : undefined;
  return start(name, { tls: setting === "no" ? undefined : { ...tlsOf(), secondPort } });
}

async function proxyTo(port: number): Promise<TcpProxy> {
  const proxy = await TcpProxy.start(port);
  cleanups.push(() => proxy.stop());
  return proxy;
}

function connect(from: SocketNode, to: SocketNode, changes: Partial<PeerTarget> = {}): void {
  const { port, tlsPort } = to.transport;
  const target = { host: "127.0.0.1", port, tlsPort, purposes: ["replication" as const] };
  from.transport.setPeers(new Map([[to.id, { ...target, ...changes }]]));
}

const linkOf = (from: SocketNode, to: SocketNode) => from.transport.link(to.id, "replication");
const linked = (from: SocketNode, to: SocketNode) =>
  until("link", () => linkOf(from, to) !== undefined);
const logOf = ({ logger }: SocketNode) =>
  logger.lines.map(({ fields, message }) => `${fields["reason"]} ${message}`).join("\n");
const logged = (node: SocketNode, words: RegExp) =>
  until(`${words} in the log`, () => words.test(logOf(node)));

testTransport("SocketTransport with TLS", () => {
  const nodes: SocketNode[] = [];
  const sockets: net.Socket[] = [];
  let relay: net.Server | undefined;
  return {
    start: (name) => {
      nodes.push(startNode(name, { limits: LIMITS, tls: tlsOf() }));
      return nodes.at(-1)!;
    },
    target: (node, purposes) => {
      const { port } = (node as SocketNode).transport;
      relay = net.createServer((near) =>
        sockets.push(...join(near, net.connect(port, "127.0.0.1"))),
      );
      const relayPort = portOf(relay.listen(0, "127.0.0.1"));
      return { host: "127.0.0.1", port: relayPort, tlsPort: relayPort, purposes };
    },
    until,
    cut: () => {
      for (const socket of sockets.splice(0)) socket.destroy();
    },
    stop: () => {
      for (const node of nodes) node.transport.stop();
      relay?.close();
      for (const socket of sockets) socket.destroy();
    },
  };
});

function portOf(listener: net.Server): number {
  return (listener.address() as net.AddressInfo).port;
}

/** Passes the bytes of each socket to the other one. */
function join(near: net.Socket, far: net.Socket): net.Socket[] {
  for (const [one, other] of [
    [near, far],
    [far, near],
  ] as const) {
    one.pipe(other);
    one.on("error", () => other.destroy());
    one.on("close", () => other.destroy());
  }
  return [near, far];
}

describe("the settings of two nodes", () => {
  test.each<[Setting, Setting, boolean]>([
    ["no", "no", true],
    ["no", "optional", true],
    ["optional", "no", true],
    ["optional", "optional", false],
    ["optional", "yes", false],
    ["yes", "optional", false],
    ["yes", "yes", false],
  ])("%s dials %s; a relay reads the message: %p", async (dialing, accepting, isClear) => {
    const [a, b] = [startWith("a", dialing), startWith("b", accepting)];
    const { port, tlsPort } = b.transport;
    const first = await proxyTo(port);
    const second = tlsPort === undefined || tlsPort === port ? first : await proxyTo(tlsPort);
    let seen = "";
    for (const proxy of [first, second]) {
      proxy.filter = (bytes) => {
        seen += bytes.toString("latin1");
        return "pass";
      };
    }
    connect(a, b, { port: first.port, tlsPort: tlsPort && second.port });
    await linked(a, b);
    linkOf(a, b)!.send(0, [Buffer.from("confidential")]);
    await until("the message", () => b.in.messages.includes("0:confidential"));
    expect(seen.includes("confidential")).toBe(isClear);
  });

  test.each<[Setting, Setting, string]>([
    ["no", "yes", "Set tls-cluster here"],
    ["yes", "no", "Set tls-cluster there, or tls-cluster optional here"],
  ])("%s does not dial %s, and says what to do", (dialing, accepting, advice) => {
    const [a, b] = [startWith("a", dialing), startWith("b", accepting)];
    connect(a, b);
    expect(logOf(a)).toContain(advice);
  });

  test("a node with yes refuses a peer that dials in clear", async () => {
    const [a, b] = [startWith("a", "no"), startWith("b", "yes")];
    connect(a, b, { tlsPort: undefined });
    await logged(b, /WRONG_VERSION_NUMBER.*each needs tls-cluster/);
    expect(b.in.events).toEqual([]);
  });
});

describe("certificates of nodes", () => {
  test.each([
    ["foreign", foreign, /unable to verify/],
    ["expired", expired, /has expired/],
  ])("a certificate that is %s is refused at both ends", async (_, certificate, reason) => {
    const [good, bad] = [start("a"), start("b", { tls: tlsOf(certificate) })];
    connect(good, bad);
    connect(bad, good);
    for (const words of ["no connection to a peer", "connection to the peer port closed"])
      await logged(
        good,
        new RegExp(`${reason.source}.* ${words}. If this continues, check both nodes`),
      );
    await logged(bad, /TLS: .* no connection to a peer. If this continues, check both nodes/);
    expect([...good.in.events, ...good.out.events]).toEqual([]);
  });

  test("the name is tls-cluster-name, or else the announced host name, or else the address", async () => {
    const b = start("b", { tls: tlsOf(authority.issue("b", { names: ["dkv-node"] })) });
    const byAddress = start("a");
    connect(byAddress, b);
    await logged(byAddress, /IP: 127.0.0.1 is not in the cert's list/);
    const byOtherName = start("c", { tls: tlsOf(server, "other") });
    connect(byOtherName, b, { hostname: "dkv-node" });
    await logged(byOtherName, /Host: other. is not in the cert's altnames/);
    expect(b.in.events).toEqual([]);
    connect(byAddress, b, { hostname: "dkv-node" });
    await linked(byAddress, b);
    const byName = start("d", { tls: tlsOf(server, "dkv-node") });
    connect(byName, b);
    await linked(byName, b);
  });

  test("a dialer without a certificate is refused", async () => {
    const a = start("a");
    const socket = tls.connect({ host: "127.0.0.1", port: a.transport.port, ca: authority.cert });
    socket.on("error", () => undefined);
    cleanups.push(() => socket.destroy());
    await logged(a, /PEER_DID_NOT_RETURN_A_CERTIFICATE/);
  });

  test("a new certificate serves new links in both directions, and open links continue", async () => {
    const own = tlsOf();
    const [a, b] = [start("a", { tls: own }), start("b")];
    connect(a, b);
    connect(b, a);
    await Promise.all([linked(a, b), linked(b, a)]);
    own.credentials.load(settingsOf(foreign), LOADED_MS);
    const c = start("c");
    connect(c, a);
    await logged(c, /unable to verify/);
    Bun.gc(true);
    linkOf(a, b)!.send(0, [Buffer.from("out")]);
    linkOf(b, a)!.send(0, [Buffer.from("in")]);
    await until("both messages", () => a.in.messages.length + b.in.messages.length === 2);
    expect([a.in.events, a.out.events]).toEqual([["up replication"], ["up replication"]]);
    linkOf(a, b)!.close("the test closes it");
    await logged(b, /unable to verify/);
    own.credentials.load(settingsOf(server), LOADED_MS);
    await Promise.all([linked(a, b), linked(c, a)]);
  });
});

describe("the secret over TLS", () => {
  test("a client's certificate without the secret makes no peer", async () => {
    const a = start("a");
    connect(start("b", { tls: tlsOf(client), secrets: () => [Buffer.from("a guess")] }), a);
    await logged(a, /refused: secret/);
    expect(a.in.events).toEqual([]);
  });

  test("a relay with a valid certificate cannot pass the proofs on", async () => {
    const [a, b] = [start("a"), start("b")];
    const { cert, key } = server;
    const far = { host: "127.0.0.1", port: b.transport.port, ca: authority.cert, cert, key };
    const relay = tls.createServer({ cert, key }, (near) => {
      for (const socket of join(near, tls.connect(far))) cleanups.push(() => socket.destroy());
    });
    cleanups.push(() => relay.close());
    connect(a, b, { tlsPort: portOf(relay.listen(0, "127.0.0.1")) });
    await until("an outcome", () => /refused: secret/.test(logOf(b)) || b.in.events.length > 0);
    expect(b.in.events).toEqual([]);
  });
});

describe("unfinished TLS handshakes", () => {
  function silentAt(node: SocketNode): net.Socket {
    const socket = net.connect(node.transport.port, "127.0.0.1");
    socket.on("error", () => undefined).resume();
    cleanups.push(() => socket.destroy());
    return socket;
  }

  test("a silent connection is closed after the time limit", async () => {
    const a = start("a", { limits: { ...LIMITS, handshakeMs: 100, pingMs: 40 } });
    const silent = silentAt(a);
    await until("closed", () => silent.destroyed);
    expect(a.logger.reasons).toEqual(["handshake timed out"]);
  });

  test("the oldest connections make room for a peer", async () => {
    const long = { handshakeMs: 3_600_000, silenceMs: 3_600_000 };
    const a = start("a", { limits: { ...LIMITS, ...long, handshakesMax: 4 } });
    const silent = Array.from({ length: 10 }, () => silentAt(a));
    await until("six closed", () => silent.filter(({ destroyed }) => destroyed).length >= 6);
    const b = start("b");
    connect(b, a);
    await linked(b, a);
    expect(a.logger.reasons).toEqual(["too many handshakes"]);
  });

  test("a dialer gives up a port that accepts and says nothing", async () => {
    const a = start("a", { limits: { ...LIMITS, handshakeMs: 100, pingMs: 40 } });
    const b = start("b");
    const proxy = await proxyTo(b.transport.port);
    proxy.silence("toServer");
    connect(a, b, { tlsPort: proxy.port });
    await logged(a, /handshake timed out/);
  });
});

test("messages arrive unchanged in both directions when the TLS socket takes only a part", async () => {
  const limits = { ...LIMITS, queueBytes: 64 << 20, windowBytes: 16 << 20 };
  const [a, b] = [start("a", { limits }), start("b", { limits })];
  connect(a, b);
  await linked(a, b);
  const sizes = Array.from({ length: 60 }, (_, at) => (at % 2 === 0 ? 10 + at : 30_011 * at));
  const messages = sizes.map((size, at) => Buffer.alloc(size, `message ${at},`));
  const echoed: Buffer[] = [];
  b.in.onEach = ({ link, parts }) => link.send(0, [Buffer.from(parts[0]!)]);
  a.out.onEach = ({ parts }) => echoed.push(Buffer.from(parts[0]!));
  for (const message of messages) linkOf(a, b)!.send(0, [message]);
  await until("all echoes", () => echoed.length === messages.length);
  expect(echoed.findIndex((message, at) => !message.equals(messages[at]!))).toBe(-1);
});
