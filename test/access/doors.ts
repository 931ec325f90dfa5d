/** Each way into a dkv process, and an attempt to get through it what the client port protects. */
import { connect, type Socket } from "node:net";
import { connect as connectTls } from "node:tls";
import type { TlsCredentials } from "../../src/base/net/tls-credentials.ts";
import { ROUTES } from "../../src/console/api/routes.ts";
import { startNode, until } from "../cluster/transport/transport-support.ts";
import type { TestCertificate } from "../support/certificates.ts";
import { decodeReply, encodeRequest, replyEnd } from "../support/raw-connection.ts";

export const KEY = "card";
export const VALUE = "4111-of-the-test";

export interface Doors {
  readonly port: number;
  readonly tlsPort: number;
  readonly httpPort: number;
  readonly sentinelPort: number;
  readonly peerPort: number;
  readonly tlsPeerPort: number;
  /** Undefined for a process that is no node, and so has no peer port. */
  readonly member: { readonly clusterId: string; readonly nodeId: string } | undefined;
  /** Those of a node, so only the secret is missing. */
  readonly peerCredentials: TlsCredentials;
  readonly socketPath: string;
  readonly authority: string;
  /** Whether the Sentinel port and the HTTP port speak TLS. */
  readonly isAllTls: boolean;
}

export interface Caller {
  /** It dials this address of the process, and so comes from it. */
  readonly host: string;
  readonly login?: readonly [name: string, password: string];
  readonly certificate?: TestCertificate;
  /** For the peer port. Undefined: it tries the password of its login, or none. */
  readonly secret?: string;
}

/** Resolves with true if the caller has got through. */
export type Attempt = (doors: Doors, caller: Caller) => Promise<boolean>;

function tlsOptions({ authority }: Doors, { certificate }: Caller) {
  return {
    ca: authority,
    servername: "localhost",
    ...(certificate && { cert: certificate.cert, key: certificate.key }),
  };
}

function dial(doors: Doors, caller: Caller, port: number, isTls: boolean): Socket {
  const address = { host: caller.host, port };
  return isTls ? connectTls({ ...address, ...tlsOptions(doors, caller) }) : connect(address);
}

/** Logs in, and returns the reply to the command; undefined if the connection ends first. */
export function askOver(socket: Socket, { login }: Caller, ...words: string[]): Promise<unknown> {
  const requests = [...(login === undefined ? [] : [["AUTH", ...login]]), words];
  let received = Buffer.alloc(0);
  let left = requests.length;
  return new Promise((resolve) => {
    socket.on("error", () => undefined).on("close", () => resolve(undefined));
    socket.on("data", (chunk: Buffer) => {
      received = Buffer.concat([received, chunk]);
      for (let end = replyEnd(received, 0); end > 0; end = replyEnd(received, 0)) {
        if (--left === 0) {
          resolve(decodeReply(received, 0)[0]);
          socket.destroy();
        }
        received = received.subarray(end);
      }
    });
    socket.write(Buffer.concat(requests.map((request) => encodeRequest(request))));
  });
}

export const dialPort = (doors: Doors, caller: Caller) => dial(doors, caller, doors.port, false);
export const dialTlsPort = (doors: Doors, caller: Caller) =>
  dial(doors, caller, doors.tlsPort, true);

const reads =
  (open: (doors: Doors, caller: Caller) => Socket): Attempt =>
  async (doors, caller) =>
    (await askOver(open(doors, caller), caller, "GET", KEY)) === VALUE;

/** A set of one node has no replica. That is the error once the caller has been let in. */
const failsOver: Attempt = async (doors, caller) => {
  const socket = dial(doors, caller, doors.sentinelPort, doors.isAllTls);
  return `${await askOver(socket, caller, "SENTINEL", "FAILOVER", "mymaster")}`.startsWith(
    "-NOGOODSLAVE",
  );
};

const links =
  (isTls: boolean): Attempt =>
  async ({ member, peerPort, tlsPeerPort, peerCredentials: credentials }, caller) => {
    const { host, secret, login } = caller;
    if (member === undefined) return false;
    const { transport, out } = startNode("1", {
      clusterId: member.clusterId,
      secrets: () => [secret ?? login?.[1] ?? ""].map((each) => Buffer.from(each)),
      tls: isTls ? { secondPort: undefined, name: "", credentials } : undefined,
    });
    const target = { host, port: peerPort, tlsPort: tlsPeerPort, purposes: ["forward"] as const };
    transport.setPeers(new Map([[member.nodeId, target]]));
    const hasEnded = () => out.ups.length > 0 || transport.problemWith(member.nodeId) !== undefined;
    await until("a link or a refusal", hasEnded).finally(() => transport.stop());
    return out.ups.length > 0;
  };

async function request(doors: Doors, caller: Caller, path: string, body?: object) {
  const { host, login } = caller;
  const response = await fetch(
    `${doors.isAllTls ? "https" : "http"}://${host}:${doors.httpPort}${path}`,
    {
      ...(body && { method: "POST", body: JSON.stringify(body) }),
      headers: {
        "x-dkv-console": "any",
        ...(login && { authorization: `Basic ${btoa(login.join(":"))}` }),
      },
      tls: { ca: doors.authority },
    },
  );
  return { status: response.status, text: await response.text() };
}

const shows =
  (path: string, text: string | RegExp, body?: object): Attempt =>
  async (doors, caller) => {
    const answer = await request(doors, caller, path, body);
    return answer.status === 200 && answer.text.search(text) >= 0;
  };

/** By the directive of the port. */
export const PORT_ATTEMPTS = {
  port: reads(dialPort),
  "tls-port": reads(dialTlsPort),
  unixsocket: reads(({ socketPath }) => connect(socketPath)),
  "sentinel-port": failsOver,
  "peer-port": links(false),
  "tls-peer-port": links(true),
} satisfies Record<string, Attempt>;

/** By the routes of the HTTP port. */
export const ROUTE_ATTEMPTS = {
  "/livez": shows("/livez", "ok"),
  "/readyz": shows("/readyz", "ok"),
  "/healthz": shows("/healthz", "ok"),
  "/": shows("/", "/metrics"),
  "/metrics": shows("/metrics", "redis_"),
  "/cluster": shows("/cluster", "{"),
  "/kv/": shows(`/kv/${KEY}`, VALUE),
  "/console/": shows("/console/api/run", VALUE, { commands: [["GET", KEY]] }),
} satisfies Record<string, Attempt>;

/** Returns the calls of the console that get further than the checks of the port, with any body. */
export async function admittedCalls(doors: Doors, caller: Caller): Promise<string[]> {
  const names = Object.keys(ROUTES);
  const answers = [];
  for (const name of names) answers.push(await request(doors, caller, `/console/api/${name}`, {}));
  return names.filter((_, at) => ![401, 403, 404].includes(answers[at]!.status));
}
