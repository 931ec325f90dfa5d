/**
 * TLS between nodes: which port of a peer is dialed, and whether in clear.
 *
 *     this node \ the peer │ no      optional   yes
 *     no                   │ clear   clear      –
 *     optional             │ clear   TLS        TLS
 *     yes                  │ –       TLS        TLS
 *
 * So a cluster changes from `no` to `yes`, or back, in two rounds of restarts. A link that fails over TLS is never tried in
 * clear, and a node with `yes` sends nothing in clear, whatever the documents in ZooKeeper say.
 *
 * Both ends show a certificate. That does not make a peer, since clients often have certificates of the same authority: the
 * proof of the cluster's secret follows, and covers keying material of this TLS connection (handshake.ts).
 */
import type { Socket } from "bun";
import type { TlsCredentials } from "../../base/net/tls-credentials.ts";
import type { Address, PeerEndpoint } from "./transport.ts";

export interface PeerTls {
  /** The port for TLS beside the plain one, 0 for any. Undefined: the peer port itself has TLS, and no link is in clear. */
  readonly secondPort: number | undefined;
  /** The name in the certificates of all nodes. Empty: each has the host name that it announces, or else its address. */
  readonly name: string;
  readonly credentials: Pick<TlsCredentials, "forListening" | "forDialling" | "onChange">;
}

export interface DialedAddress extends Address {
  /** The name that the peer's certificate must have; undefined for a link in clear. */
  readonly tlsName?: string;
}

const BINDING_LABEL = "EXPORTER-dkv-peer";
const BINDING_BYTES = 32;
const TLS_PROBLEM = "TLS: ";

const PEER_NEEDS_TLS =
  "no connection to a peer: it has tls-cluster yes, and this node has no TLS for nodes. Set tls-cluster here";
const PEER_LACKS_TLS =
  "no connection to a peer: it has no TLS for nodes, and this node has tls-cluster yes. Set tls-cluster there, or tls-cluster optional here until all nodes have it";
const CHECK_CERTIFICATES =
  "If this continues, check both nodes: each needs tls-cluster, and a certificate that has not expired, from an authority in the other's tls-ca-cert-file, for servers and clients, with the name in tls-cluster-name or else its announced host";

/** The reason for a link that the acceptor ended without a word. With TLS 1.3 a refused dialer learns no more. */
export const CLOSED_BY_ACCEPTOR = `${TLS_PROBLEM}the peer closed the connection, and may have refused this node's certificate`;

/** Returns the address to dial, or the message for the log if the settings of the two nodes allow no link. */
export function routeTo(peer: PeerEndpoint, tls: PeerTls | undefined): DialedAddress | string {
  const { host, port, tlsPort, hostname } = peer;
  if (tls === undefined) return port === tlsPort ? PEER_NEEDS_TLS : { host, port };
  if (tlsPort !== undefined) return { host, port: tlsPort, tlsName: tls.name || hostname || host };
  return tls.secondPort === undefined ? PEER_LACKS_TLS : { host, port };
}

/** Returns why a finished TLS handshake is refused, or undefined. Bun reports success for a bad certificate, too. */
export function tlsProblemOf(socket: Socket<unknown>, error: Error | null): string | undefined {
  if (socket.authorized) return undefined;
  return `${TLS_PROBLEM}${error?.message ?? "the certificate is not accepted"}`;
}

/** Returns bytes that only the two ends of this TLS connection have (RFC 5705). */
export function bindingOf(socket: Socket<unknown>): Uint8Array {
  return socket.exportKeyingMaterial(BINDING_BYTES, BINDING_LABEL, Buffer.alloc(0));
}

/** Adds what to do to the message about a connection that ended for `reason`, if TLS was the cause. */
export function withAdvice(message: string, reason: string): string {
  return reason.startsWith(TLS_PROBLEM) ? `${message}. ${CHECK_CERTIFICATES}` : message;
}
