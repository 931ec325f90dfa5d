/**
 * The certificates, keys and authorities that a server uses now, as the runtime's options for listening and for dialling.
 * load() replaces all of them or none. A listener of the runtime never takes a new certificate: it has to stop and listen again
 * in onChange().
 *
 * Only the given authorities count. With `ca` absent the runtime would trust those of the system.
 */
import { constants, type X509Certificate } from "node:crypto";
import { createSecureContext } from "node:tls";
import type { TLSOptions } from "bun";
import { assert } from "../assert.ts";
import { type CertificateLife, firstDue, lifeOf } from "./certificate-life.ts";
import {
  endMsOf,
  type IdentityFiles,
  type NamedPath,
  readAuthorities,
  readIdentity,
  TlsError,
  type TlsIdentity,
  trustedFor,
} from "./tls-files.ts";

/** Whether the other side has to show a certificate. `optional`: it need not, but one that it shows has to be valid. */
export type ClientCertificates = "yes" | "no" | "optional";

export interface TlsSettings {
  readonly server: IdentityFiles;
  /** Shown when dialling. Undefined: the server's. */
  readonly client: IdentityFiles | undefined;
  readonly authorityFile: NamedPath;
  readonly authorityDirectory: NamedPath;
  /** The directive that makes the authorities necessary; undefined if no certificate of another side is checked. */
  readonly authoritiesNeededBy: string | undefined;
  /** False: forDialling() is never called, so the authorities need not be trusted for servers. */
  readonly dials: boolean;
  readonly clientCertificates: ClientCertificates;
  /** As `tls-protocols`. Empty: 1.2 and 1.3. */
  readonly protocols: readonly string[];
  /** OpenSSL's list, for TLS 1.2. Empty: the runtime's. */
  readonly ciphers: string;
  readonly prefersServerCiphers: boolean;
}

export interface CertificateInUse {
  readonly use: "server" | "client" | "intermediate" | "authority";
  readonly serial: string;
  readonly endMs: number;
  /** The same time, for people. */
  readonly ends: string;
}

interface Loaded {
  readonly server: TlsIdentity;
  readonly client: TlsIdentity | undefined;
  readonly authorities: readonly X509Certificate[];
  readonly clientCertificates: ClientCertificates;
  /** The option `ca` for the certificates of clients, and for those of servers. Undefined: none is checked. */
  readonly clientCa: string | undefined;
  readonly serverCa: string | undefined;
  readonly common: { ciphers?: string; secureOptions: number };
}

const PROTOCOLS = ["tlsv1", "tlsv1.1", "tlsv1.2", "tlsv1.3"];

/** Versions before 1.2 may be named, as in Redis, but are never spoken. */
function protocolOptions(protocols: readonly string[]): number {
  if (protocols.length === 0) return 0;
  const named = protocols.map((name) => name.toLowerCase());
  const has12 = named.includes("tlsv1.2");
  const has13 = named.includes("tlsv1.3");
  if (!named.every((name) => PROTOCOLS.includes(name)) || !(has12 || has13))
    throw new TlsError(
      `tls-protocols '${protocols.join(" ")}' cannot be used: name TLSv1.2, TLSv1.3 or both`,
    );
  return (has12 ? 0 : constants.SSL_OP_NO_TLSv1_2) | (has13 ? 0 : constants.SSL_OP_NO_TLSv1_3);
}

/** Lets the runtime try the options, so that no listener stops for options that it would refuse. */
function tryOut({ server, client, common }: Loaded): void {
  const noCipher = `tls-ciphers '${common.ciphers}' has no usable cipher: name ciphers of TLS 1.2, or leave it empty`;
  // createSecureContext takes a list that has only suites of TLS 1.3, but a listener does not.
  if (common.ciphers?.split(":").every((name) => /^(!?TLS_|$)/.test(name)) === true)
    throw new TlsError(noCipher);
  for (const { cert, key } of client === undefined ? [server] : [server, client]) {
    try {
      createSecureContext({ ...common, cert, key });
    } catch (cause) {
      const { message } = cause as Error;
      if (/INVALID_COMMAND/.test(message))
        throw new TlsError(
          `tls-ciphers '${common.ciphers}' cannot be read: name ciphers of TLS 1.2, without @SECLEVEL and PROFILE`,
          { cause },
        );
      const noKey = `the certificate cannot be used (${message}): use a key of RSA, P-256 or P-384`;
      throw new TlsError(/cipher/i.test(message) ? noCipher : noKey, { cause });
    }
  }
}

function read(settings: TlsSettings, nowMs: number): Loaded {
  const { authorityFile, authorityDirectory, authoritiesNeededBy, ciphers, dials } = settings;
  const server = readIdentity(settings.server, nowMs);
  const client = settings.client && readIdentity(settings.client, nowMs);
  const authorities = readAuthorities(authorityFile, authorityDirectory, nowMs);
  if (authorities.length === 0 && authoritiesNeededBy !== undefined)
    throw new TlsError(
      `${authoritiesNeededBy} needs an authority to check certificates: set ${authorityFile.name} or ${authorityDirectory.name}`,
    );
  const preference = settings.prefersServerCiphers ? constants.SSL_OP_CIPHER_SERVER_PREFERENCE : 0;
  return {
    server,
    client,
    authorities: authorities.map(({ certificate }) => certificate),
    clientCertificates: settings.clientCertificates,
    clientCa: authoritiesNeededBy === undefined ? undefined : trustedFor("clientAuth", authorities),
    serverCa: dials && authorities.length > 0 ? trustedFor("serverAuth", authorities) : undefined,
    common: {
      ...(ciphers === "" ? {} : { ciphers }),
      secureOptions: protocolOptions(settings.protocols) | preference,
    },
  };
}

const textOf = ({ server, client, authorities, ...rest }: Loaded): string =>
  JSON.stringify([server.cert, client?.cert, authorities.map(String), rest]);

export class TlsCredentials {
  #loaded: Loaded;
  readonly #listeners = new Set<() => void>();

  /** Throws TlsError. */
  constructor(settings: TlsSettings, nowMs: number) {
    this.#loaded = read(settings, nowMs);
    tryOut(this.#loaded);
  }

  /** Reads the files again. Returns true if something has changed. Throws TlsError, and then nothing has. */
  load(settings: TlsSettings, nowMs: number): boolean {
    const loaded = read(settings, nowMs);
    if (textOf(loaded) === textOf(this.#loaded)) return false;
    tryOut(loaded);
    this.#loaded = loaded;
    for (const listener of [...this.#listeners]) listener();
    return true;
  }

  /** Calls `listener` after each change. Returns the function that ends the calls. */
  onChange(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** The setting for the ports of clients. */
  get clientCertificates(): ClientCertificates {
    return this.#loaded.clientCertificates;
  }

  /**
   * The option `tls` of Bun.listen and Bun.serve. The runtime refuses bad certificates only for `yes`, and its `handshake`
   * reports success even then: trust `socket.authorized` alone.
   */
  forListening(clientCertificates: ClientCertificates): TLSOptions {
    const { server, common, clientCa, authorities } = this.#loaded;
    if (clientCertificates !== "no") assert(clientCa !== undefined, "authorities are given");
    // The runtime also completes the server's own chain from `ca`.
    const ca = clientCa ?? authorities.join("");
    return {
      ...common,
      ...(ca === "" ? {} : { ca }),
      cert: server.cert,
      key: server.key,
      requestCert: clientCertificates !== "no",
      rejectUnauthorized: clientCertificates === "yes",
    };
  }

  /** The option `tls` of Bun.connect. The other side's certificate has to be for `serverName`, or else for the dialled host. */
  forDialling(serverName?: string): TLSOptions {
    const { server, client = server, common, serverCa } = this.#loaded;
    assert(serverCa !== undefined, "authorities are given");
    return {
      ...common,
      ca: serverCa,
      ...(serverName === undefined ? {} : { serverName }),
      cert: client.cert,
      key: client.key,
      rejectUnauthorized: true,
    };
  }

  /** The life of the certificate that is due for renewal first. */
  get due(): CertificateLife {
    const { server, client = server, authorities } = this.#loaded;
    const chains = [server, client].flatMap(({ leaf, intermediates }) => [leaf, ...intermediates]);
    return firstDue([...chains, ...authorities].map(lifeOf));
  }

  /** The serial number of the server's certificate, then those of all authorities. */
  get serials(): string[] {
    const { server, authorities } = this.#loaded;
    return [server.leaf, ...authorities].map(({ serialNumber }) => serialNumber);
  }

  /** Of several intermediates or authorities, only the one that ends first is listed. */
  get certificates(): CertificateInUse[] {
    const { server, client, authorities } = this.#loaded;
    const firstOf = (all: readonly X509Certificate[]) =>
      all.toSorted((a, b) => endMsOf(a) - endMsOf(b))[0];
    const uses = [
      ["server", server.leaf],
      ["client", client?.leaf],
      ["intermediate", firstOf([...server.intermediates, ...(client?.intermediates ?? [])])],
      ["authority", firstOf(authorities)],
    ] as const;
    return uses.flatMap(([use, certificate]) =>
      certificate === undefined
        ? []
        : [
            {
              use,
              serial: certificate.serialNumber,
              endMs: endMsOf(certificate),
              ends: certificate.validTo,
            },
          ],
    );
  }
}
