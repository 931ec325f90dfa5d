/**
 * Asks one ZooKeeper server whether it is in the quorum. An ordinary visit has no session, so that the ensemble logs no transaction.
 *
 * The question is the four-letter word `srvr`, which Apache's servers always allow, also over TLS. Only a server that serves
 * names its mode. A server that does not answer the word is asked to resume a session that never existed: it says that the
 * session has expired if it serves, and closes the connection otherwise.
 *
 * A follower that has lost its leader names its mode until `syncLimit` is over. So a thorough visit asks it for a new session,
 * which the leader has to commit. That session expires unused.
 *
 *     request   length (4), version (4), newest zxid (8), timeout (4), session (8), length (4), password (16), read-only (1)
 *     reply     length (4), version (4), timeout (4), session (8), …
 */
import { connect as connectPlain, type Socket } from "node:net";
import {
  type ConnectionOptions,
  connect as connectTls,
  type DetailedPeerCertificate,
  type TLSSocket,
} from "node:tls";
import type { Clock } from "../../base/clock.ts";
import { type CertificateLife, firstDue, lifeOf } from "../../base/net/certificate-life.ts";
import { isName } from "../../base/net/host-names.ts";
import type { ZookeeperServerState } from "../../base/reports/ensemble-report.ts";
import type { ZookeeperServer } from "./zookeeper-address.ts";

export const VISIT_MS_MAX = 4000;
const REPLY_BYTES_MAX = 4096;
const CHAIN_LENGTH_MAX = 8;
const WORD = Buffer.from("srvr");
const MODE = /^Mode: (leader|follower|observer|standalone|read-only)$/m;
const NEW_SESSION = 0n;
/** No real session has this id. Its server would drop the connection of that session before it checks the password. */
const UNKNOWN_SESSION = -1n;
const RESUME_BYTES = 45;
/** With and without the last byte, which says whether the server is read-only. */
const RESUME_REPLY_BYTES = [36, 37];

export interface VisitedServer extends ZookeeperServer {
  readonly address: string;
}

export interface Visit {
  readonly state: ZookeeperServerState;
  /** The cause of a state other than a mode, if the state does not say it all. */
  readonly reason?: string | undefined;
  /** The newest transaction, if the server has named it. */
  readonly zxid?: string | undefined;
  /** When the server's certificate or one of its intermediates expires, whichever is first. */
  readonly certificateEndMs?: number | undefined;
  /** The one of these that is due for renewal first. */
  readonly certificateDue?: CertificateLife | undefined;
}

interface Exchange {
  readonly reply: Buffer;
  /** Set if there is no use in another question. */
  readonly failure: Visit | undefined;
  readonly lives: readonly CertificateLife[];
}

/** Resolves within VISIT_MS_MAX. Never rejects. */
export async function visitServer(
  server: VisitedServer,
  tls: ConnectionOptions | undefined,
  clock: Clock,
  isThorough: boolean,
): Promise<Visit> {
  const limit = { clock, endMs: clock.monotonicMs() + VISIT_MS_MAX };
  const { reply, failure, lives } = await exchange(server, tls, WORD, limit);
  const shown = lives.length > 0 && {
    certificateEndMs: Math.min(...lives.map(({ endMs }) => endMs)),
    certificateDue: firstDue(lives),
  };
  const told = failure ?? readAnswer(reply.toString("latin1"));
  const asksLeader = isThorough && told?.state === "follower";
  if (told !== undefined && !asksLeader) return { ...told, ...shown };
  const request = sessionRequest(asksLeader ? NEW_SESSION : UNKNOWN_SESSION);
  const resumed = await exchange(server, tls, request, limit);
  const isServing =
    resumed.reply.length >= 4 && RESUME_REPLY_BYTES.includes(resumed.reply.readInt32BE(0));
  if (isServing) return { state: "serving", ...told, ...shown };
  if (asksLeader) return { state: "no-quorum", ...shown };
  return { ...(resumed.failure ?? { state: "refusing" }), ...shown };
}

function readAnswer(text: string): Visit | undefined {
  const mode = MODE.exec(text)?.[1];
  if (mode === "read-only" || text.includes("not currently serving")) return { state: "no-quorum" };
  if (mode === undefined) return undefined;
  return { state: mode as ZookeeperServerState, zxid: /^Zxid: (\w+)/m.exec(text)?.[1] };
}

function sessionRequest(session: bigint): Buffer {
  const request = Buffer.alloc(4 + RESUME_BYTES);
  request.writeInt32BE(RESUME_BYTES, 0);
  request.writeInt32BE(VISIT_MS_MAX, 16);
  request.writeBigInt64BE(session, 20);
  request.writeInt32BE(16, 28);
  return request;
}

/** Sends the request on a new connection, and collects what comes until the server closes it. */
function exchange(
  { host, address, port }: VisitedServer,
  tls: ConnectionOptions | undefined,
  request: Buffer,
  { clock, endMs }: { readonly clock: Clock; readonly endMs: number },
): Promise<Exchange> {
  const { promise, resolve } = Promise.withResolvers<Exchange>();
  let reply = Buffer.alloc(0);
  let lives: CertificateLife[] = [];
  let isConnected = false;
  const place = { host: address, port };
  // An expired certificate has to be read, too. Nothing is sent unless it is accepted.
  const socket: Socket =
    tls === undefined
      ? connectPlain(place)
      : connectTls({
          ...tls,
          ...place,
          ...(isName(host) && { servername: host }),
          rejectUnauthorized: false,
        });
  const end = (state?: ZookeeperServerState, reason?: string): void => {
    timer.cancel();
    socket.destroy();
    const hasFailed = state !== undefined && reply.length === 0;
    resolve({ reply, failure: hasFailed ? { state, reason } : undefined, lives });
  };
  const leftMs = Math.max(0, endMs - clock.monotonicMs());
  const timer = clock.after(leftMs, () => end("unreachable", "no answer in time"));
  socket.on("connect", () => {
    isConnected = true;
    if (tls === undefined) socket.write(request);
  });
  socket.on("secureConnect", () => {
    const secure = socket as TLSSocket;
    lives = livesOf(secure.getPeerCertificate(true));
    if (secure.authorized) socket.write(request);
    else end("tls-failed", `${secure.authorizationError}`);
  });
  socket.on("data", (bytes: Buffer) => {
    reply = Buffer.concat([reply, bytes]);
    if (reply.length > REPLY_BYTES_MAX || request !== WORD) end();
  });
  socket.on("error", ({ code = "", message }: NodeJS.ErrnoException) => {
    if (/SSL|TLS/.test(code + message) && code !== "ECONNRESET") end("tls-failed", code || message);
    else if (isConnected || code === "ECONNRESET") end();
    else end("unreachable", code || message);
  });
  socket.on("close", () => end());
  return promise;
}

/** Leaves out the root, which comes from this node's own files. */
function livesOf(leaf: DetailedPeerCertificate): CertificateLife[] {
  const chain = [leaf];
  let issuer = leaf.issuerCertificate;
  for (let depth = 0; depth < CHAIN_LENGTH_MAX && issuer !== undefined; depth++) {
    if (issuer.issuerCertificate?.fingerprint256 === issuer.fingerprint256) break;
    chain.push(issuer);
    issuer = issuer.issuerCertificate;
  }
  const lives = chain.map((each) => lifeOf({ validFrom: each.valid_from, validTo: each.valid_to }));
  return lives.filter(({ endMs }) => !Number.isNaN(endMs));
}
