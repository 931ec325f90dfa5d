/** Opens the listening sockets for `bind` and `unixsocket`, and tells local addresses from others. */
import type { Socket } from "bun";
import { StartupError } from "../../base/errors.ts";
import { makeSocketFile, removeOldSocket } from "../../base/net/socket-file.ts";

export const PROTECTED_MODE_REPLY: Buffer = Buffer.from(
  "-DENIED dkv is running in protected mode because protected mode is enabled and no password is set for the default user. " +
    "In this mode connections are only accepted from the loopback interface. " +
    "If you want to connect from external computers, set a password with requirepass, or turn protected mode off with " +
    "protected-mode no, in the configuration file or with CONFIG SET from a local client.\r\n",
);

/** Used as the address of clients on a Unix socket, which have none. */
export const LOOPBACK = "127.0.0.1";

export interface ListenAddress {
  readonly hostname: string;
  /** Whether the machine may lack the address: it has a `-` in front. */
  readonly isOptional: boolean;
}

/** Parses the arguments of `bind`: `*` stands for all IPv4 addresses, `::*` for all IPv6 addresses. */
export function listenAddresses(bind: readonly string[]): ListenAddress[] {
  return bind.map((argument) => {
    const isOptional = argument.startsWith("-");
    const address = isOptional ? argument.slice(1) : argument;
    const hostname = address === "*" ? "0.0.0.0" : address === "::*" ? "::" : address;
    return { hostname, isOptional };
  });
}

export interface TcpPlace {
  readonly hostname: string;
  readonly port: number;
  /** True for IPv6. Otherwise the socket of `::` would also take the IPv4 port, which gets a socket of its own. */
  readonly ipv6Only: boolean;
}

/** Errors that mean that the machine does not have the address, or has no IPv6. */
const ABSENT = new Set(["EADDRNOTAVAIL", "EAFNOSUPPORT", "EPROTONOSUPPORT", "ENOTFOUND"]);

/**
 * Calls `listen` for each address of `bind` and returns the listeners. Errors name the `directives`. Throws StartupError if an
 * address cannot be used, unless it is optional and absent, or if no address is left.
 */
export function listenOnAll<T>(
  options: { readonly bind: readonly string[]; readonly port: number; readonly directives: string },
  listen: (place: TcpPlace) => T,
): T[] {
  const { bind, port, directives } = options;
  const listeners: T[] = [];
  for (const { hostname, isOptional } of listenAddresses(bind)) {
    try {
      listeners.push(listen({ hostname, port, ipv6Only: hostname.includes(":") }));
    } catch (cause) {
      const { code = "", message } = cause as NodeJS.ErrnoException;
      if (isOptional && ABSENT.has(code)) continue;
      throw new StartupError(
        `cannot listen on ${hostname}:${port}: ${message}. ${adviceFor(code)}: see ${directives}`,
        { cause },
      );
    }
  }
  if (listeners.length === 0 && bind.length > 0)
    throw new StartupError(
      `cannot listen on port ${port}: this machine has none of the addresses ${bind.join(" ")}: see ${directives}`,
    );
  return listeners;
}

function adviceFor(code: string): string {
  if (code === "EADDRINUSE") return "Another process has the port";
  if (ABSENT.has(code)) return "The address is not this machine's";
  return "The port may be taken, or the address not this machine's";
}

/** Calls `listen` for the Unix socket at `path`. Throws StartupError if it cannot be used. */
export function listenOnSocket<T>(path: string, mode: number, listen: (path: string) => T): T {
  try {
    removeOldSocket(path);
    return makeSocketFile(path, mode, listen);
  } catch (cause) {
    const { code, message } = cause as NodeJS.ErrnoException;
    const reason = code === undefined ? message : `${message} (${code})`;
    throw new StartupError(`cannot listen on unixsocket ${path}: ${reason}`, { cause });
  }
}

export function isLoopback(address: string): boolean {
  return address === "::1" || address.startsWith("127.") || address.startsWith("::ffff:127.");
}

/** Converts tcp-keepalive to milliseconds, cut to 31 bits: the runtime throws for more. */
export function keepAliveMsOf(seconds: number): number {
  return Math.min(seconds * 1000, 2 ** 31 - 1);
}

/** Sets the options of an accepted socket. `keepAliveSeconds`: tcp-keepalive. */
export function tuneSocket(socket: Socket<unknown>, keepAliveSeconds: number): void {
  socket.setNoDelay(true);
  if (keepAliveSeconds > 0) socket.setKeepAlive(true, keepAliveMsOf(keepAliveSeconds));
}
