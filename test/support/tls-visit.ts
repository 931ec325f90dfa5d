/** One short connection with node:tls, which can resume a session and show the server's certificate. */
import { spyOn } from "bun:test";
import { type ConnectionOptions, connect } from "node:tls";

export interface TlsVisit {
  /** The first chunk of the answer; empty if the connection has ended before one. */
  readonly reply: string;
  readonly serial: string | undefined;
  /** For the option `session` of a later visit. */
  readonly session: Buffer | undefined;
  readonly isResumed: boolean;
}

export function visit(
  port: number,
  options: ConnectionOptions,
  request = "PING",
): Promise<TlsVisit> {
  const seen = { reply: "", serial: undefined, session: undefined, isResumed: false };
  return new Promise((resolve) => {
    const socket = connect({ host: "127.0.0.1", port, ...options }, () => {
      const serial = socket.getPeerCertificate()?.serialNumber;
      Object.assign(seen, { serial, isResumed: socket.isSessionReused() });
      socket.write(`${request}\r\n`);
    });
    socket.on("session", (session) => Object.assign(seen, { session }));
    socket.on("data", (chunk: Buffer) => {
      seen.reply = chunk.toString();
      socket.destroy();
    });
    socket.on("error", () => undefined);
    socket.on("close", () => resolve(seen));
  });
}

/** The TLS listeners that `listen` opens see each client at an address of another machine. */
export function seeingStrangers(listen: () => void): void {
  const real = Bun.listen;
  const spy = spyOn(Bun, "listen").mockImplementation(((options: Bun.TCPSocketListenOptions) => {
    const open = (socket: Bun.Socket) => {
      Object.defineProperty(socket, "remoteAddress", { value: "192.0.2.1" });
      return options.socket.open!(socket);
    };
    return real({ ...options, socket: { ...options.socket, open } });
  }) as typeof Bun.listen);
  try {
    listen();
  } finally {
    spy.mockRestore();
  }
}
