/**
 * Keeps one listening socket on the current certificate. The runtime's reload() ignores a new certificate, so another listener
 * takes the socket over, with the connections that wait in its queue. Open connections continue.
 *
 * On other systems than Linux the socket is closed and opened again, and a client that connects at that moment has to try again.
 */
import { FFIType } from "bun:ffi";
import { closeSync, fstatSync } from "node:fs";
import { loadFunctions } from "../c-library.ts";
import type { Clock, Timer } from "../clock.ts";
import type { Logger } from "../logger.ts";
import type { TlsCredentials } from "./tls-credentials.ts";

const RETRY_MS = 1000;
const F_DUPFD_CLOEXEC = 1030;

const { i32 } = FFIType;
const load = () => loadFunctions({ fcntl: { args: [i32, i32, i32], returns: i32 } });
let calls: ReturnType<typeof load> | undefined;

/** An option of Bun.listen in place of host and port. The listener owns the descriptor. */
export interface OpenSocket {
  readonly fd: number;
}

/** Returns undefined if the socket cannot be kept. */
function duplicate(descriptor: number | undefined): OpenSocket | undefined {
  if (descriptor === undefined || process.platform !== "linux") return undefined;
  calls ??= load();
  const fd = calls.fcntl(descriptor, F_DUPFD_CLOEXEC, 0);
  return fd < 0 ? undefined : { fd };
}

/** The next attempt needs the port. */
function closeIfOpen({ fd }: OpenSocket): void {
  try {
    if (fstatSync(fd).isSocket()) closeSync(fd);
  } catch {
    // The runtime has closed it.
  }
}

export interface RenewalParts {
  readonly credentials: Pick<TlsCredentials, "onChange">;
  readonly clock: Clock;
  readonly logger: Logger;
}

interface Stoppable {
  readonly fd?: number;
  readonly port: number | undefined;
  stop(closesConnections: boolean): unknown;
}

export class RenewedListener {
  readonly port: number | undefined;
  readonly #parts: RenewalParts;
  readonly #listen: (socket?: OpenSocket) => Stoppable;
  readonly #unsubscribe: () => void;
  #current: Stoppable | undefined;
  #retry: Timer | undefined = undefined;

  /** Calls `listen` now, and after each change of the credentials. Throws what the first call throws. */
  constructor(parts: RenewalParts, listen: (socket?: OpenSocket) => Stoppable) {
    this.#parts = parts;
    this.#listen = listen;
    this.#current = listen();
    this.port = this.#current.port;
    this.#unsubscribe = parts.credentials.onChange(() => this.#renew());
  }

  /** `closesConnections` reaches only the connections since the last change. */
  stop(closesConnections: boolean): unknown {
    this.#unsubscribe();
    this.#retry?.cancel();
    return this.#current?.stop(closesConnections);
  }

  #renew(): void {
    const wasListening = this.#current !== undefined;
    this.#retry?.cancel();
    const socket = duplicate(this.#current?.fd);
    this.#current?.stop(false);
    this.#current = undefined;
    try {
      this.#current = this.#listen(socket);
    } catch (error) {
      if (socket !== undefined) closeIfOpen(socket);
      const { clock, logger } = this.#parts;
      if (wasListening)
        logger.error(
          { error, port: this.port },
          "cannot listen with the new certificate: this is tried again every second",
        );
      this.#retry = clock.after(RETRY_MS, () => this.#renew());
    }
  }
}
