/** A connection whose TLS handshake has succeeded, as a StreamSocket. The ring must not adopt it: it would bypass TLS. */
import type { Socket } from "bun";
import type { StreamSocket } from "../../base/net/stream-socket.ts";

const URI = "URI:";

export class TlsSocket implements StreamSocket {
  readonly remoteAddress: string;
  readonly remotePort: number;
  readonly localAddress: string;
  readonly localPort: number;
  readonly fd: number;
  readonly #socket: Socket<unknown>;
  #hasEnded = false;

  constructor(socket: Socket<unknown>) {
    this.#socket = socket;
    this.remoteAddress = socket.remoteAddress ?? "";
    this.remotePort = socket.remotePort;
    this.localAddress = socket.localAddress ?? "";
    this.localPort = socket.localPort;
    this.fd = (socket as StreamSocket).fd ?? -1;
  }

  /** Returns the names in that field of the client's certificate; none unless the certificate is verified. */
  verifiedNames(field: "CN" | "URI"): string[] {
    if (!this.#socket.authorized) return [];
    const { subject, subjectaltname = "" } = this.#socket.getPeerCertificate();
    // Several common names come as an array, and name no single user.
    if (field === "CN") return typeof subject?.CN === "string" ? [subject.CN] : [];
    // The runtime quotes a name that has a comma, and escapes the comma.
    return subjectaltname
      .split(", ")
      .filter((name) => name.startsWith(URI))
      .map((name) => name.slice(URI.length))
      .map((name) => (name.startsWith('"') ? (JSON.parse(name) as string) : name));
  }

  write(bytes: Buffer, start: number, count: number): number {
    return this.#socket.write(bytes, start, count);
  }

  pause(): void {
    this.#socket.pause();
  }

  resume(): void {
    this.#socket.resume();
  }

  /** The runtime's end() would keep the connection until the client closes it too, which an idle client never does. */
  end(): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    this.#socket.shutdown();
    this.#socket.close();
  }

  terminate(): void {
    this.#socket.terminate();
  }

  /** Sends the error, and closes the connection. */
  refuse(reply: Buffer | undefined): void {
    if (reply !== undefined) this.#socket.write(reply);
    this.end();
  }
}
