/**
 * Keeps one listening socket on the current certificate. The runtime's reload() ignores a new certificate, so the listener stops
 * and listens again, which takes well under a millisecond. Open connections continue.
 */
import type { Clock, Timer } from "../clock.ts";
import type { Logger } from "../logger.ts";
import type { TlsCredentials } from "./tls-credentials.ts";

const RETRY_MS = 1000;

export interface RenewalParts {
  readonly credentials: Pick<TlsCredentials, "onChange">;
  readonly clock: Clock;
  readonly logger: Logger;
}

interface Stoppable {
  readonly port: number | undefined;
  stop(closesConnections: boolean): unknown;
}

export class RenewedListener {
  readonly port: number | undefined;
  readonly #parts: RenewalParts;
  readonly #listen: () => Stoppable;
  readonly #unsubscribe: () => void;
  #current: Stoppable | undefined;
  #retry: Timer | undefined = undefined;

  /** Calls `listen` now, and after each change of the credentials. Throws what the first call throws. */
  constructor(parts: RenewalParts, listen: () => Stoppable) {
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
    this.#current?.stop(false);
    this.#current = undefined;
    try {
      this.#current = this.#listen();
    } catch (error) {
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
