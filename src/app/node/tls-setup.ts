/**
 * Makes the process's TlsCredentials from the `tls-` directives, and keeps them current: at CONFIG SET, at SIGHUP, and when the
 * contents of the files have changed. Files that cannot be used leave the old certificate in use.
 */

import type { Clock, Timer } from "../../base/clock.ts";
import { StartupError } from "../../base/errors.ts";
import type { Logger } from "../../base/logger.ts";
import { TlsCredentials, type TlsSettings } from "../../base/net/tls-credentials.ts";
import { TlsError } from "../../base/net/tls-files.ts";
import type { Config } from "../../config/config.ts";
import type { ConfigValues, DirectiveName } from "../../config/directives.ts";
import { fileOf, identityFiles } from "../../config/paths.ts";
import { TLS } from "../../config/tls-directives.ts";
import { peerTlsOf } from "./cluster-settings.ts";

/** Redis's words. The reason names files of the server, so it goes to the log. */
const SET_FAILED = "Unable to update TLS configuration. Check server logs.";
/** The same problem is logged again after this time. */
const REPEAT_MS = 3_600_000;
/** A longer delay would overflow the runtime's timers. */
const INTERVAL_MS_MAX = 2 ** 31 - 1;

export interface TlsSetupOptions {
  readonly config: Config;
  readonly clock: Clock;
  readonly logger: Logger;
}

function hasTlsClients(config: ConfigValues): boolean {
  return (
    config.get("tls-port") !== 0 ||
    (config.get("sentinel-tls") && config.get("sentinel-port") !== 0)
  );
}

function isTlsUsed(config: ConfigValues): boolean {
  if (peerTlsOf(config) !== "no") return true;
  return hasTlsClients(config) || (config.get("http-tls") && config.get("http-port") !== 0);
}

function authoritiesNeededBy(config: ConfigValues): string | undefined {
  if (peerTlsOf(config) !== "no") return "TLS between nodes";
  const clients = config.get("tls-auth-clients");
  if (hasTlsClients(config) && clients !== "no") return `tls-auth-clients ${clients}`;
  return undefined;
}

function tlsSettings(config: ConfigValues): TlsSettings {
  const client = identityFiles(config, "tls-client");
  return {
    server: identityFiles(config, "tls"),
    client: client.certificate.path === "" && client.key.path === "" ? undefined : client,
    authorityFile: fileOf(config, "tls-ca-cert-file"),
    authorityDirectory: fileOf(config, "tls-ca-cert-dir"),
    authoritiesNeededBy: authoritiesNeededBy(config),
    // MIGRATE dials with tls-cluster yes, also in a server by itself.
    dials: peerTlsOf(config) !== "no" || config.get("tls-cluster") === "yes",
    clientCertificates: config.get("tls-auth-clients"),
    protocols: config.get("tls-protocols"),
    ciphers: config.get("tls-ciphers"),
    prefersServerCiphers: config.get("tls-prefer-server-ciphers"),
  };
}

export class TlsSetup {
  readonly credentials: TlsCredentials;
  readonly #options: TlsSetupOptions;
  #timer: Timer | undefined = undefined;
  #problem: { readonly text: string; readonly loggedMs: number } | undefined = undefined;

  /** Returns undefined if nothing uses TLS. Throws StartupError if the files cannot be used. */
  static open(options: TlsSetupOptions): TlsSetup | undefined {
    if (!isTlsUsed(options.config)) return undefined;
    try {
      return new TlsSetup(options);
    } catch (cause) {
      throw cause instanceof TlsError ? new StartupError(cause.message, { cause }) : cause;
    }
  }

  private constructor(options: TlsSetupOptions) {
    this.#options = options;
    const { config, clock } = options;
    this.credentials = new TlsCredentials(tlsSettings(config), clock.wallMs());
    this.#logCertificates();
    config.beforeChange(Object.keys(TLS) as DirectiveName[], (planned) => {
      this.#problem = undefined;
      return this.#load(planned) ? undefined : SET_FAILED;
    });
    config.onChange("tls-auto-reload-interval", () => this.#watch());
    this.#watch();
  }

  /** Reads the files now, and logs a problem even if it is known. */
  reload(): void {
    this.#problem = undefined;
    this.#load(this.#options.config);
  }

  stop(): void {
    this.#timer?.cancel();
  }

  #watch(): void {
    const { config, clock } = this.#options;
    const ms = Math.min(config.get("tls-auto-reload-interval") * 1000, INTERVAL_MS_MAX);
    this.#timer?.cancel();
    this.#timer = ms === 0 ? undefined : clock.every(ms, () => this.#load(config));
  }

  /** Returns false if the files cannot be used. */
  #load(config: ConfigValues): boolean {
    try {
      if (this.credentials.load(tlsSettings(config), this.#options.clock.wallMs()))
        this.#logCertificates();
      this.#problem = undefined;
      return true;
    } catch (error) {
      if (!(error instanceof TlsError)) throw error;
      this.#logProblem(error.message);
      return false;
    }
  }

  #logCertificates(): void {
    const certificates = this.credentials.certificates.map(({ use, serial, ends }) => [
      use,
      { serial, ends },
    ]);
    this.#options.logger.info(Object.fromEntries(certificates), "certificates loaded");
  }

  #logProblem(text: string): void {
    const { clock, logger } = this.#options;
    const nowMs = clock.monotonicMs();
    if (this.#problem?.text === text && nowMs - this.#problem.loggedMs < REPEAT_MS) return;
    this.#problem = { text, loggedMs: nowMs };
    logger.warn({}, `TLS continues as it was: ${text}`);
  }
}
