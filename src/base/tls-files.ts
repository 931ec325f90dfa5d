/**
 * Reads and checks the PEM files of TLS: a certificate with its key, and the authorities. The runtime accepts much that cannot
 * work, or refuses it without naming the file. No message has a password or the contents of a file.
 */
import { createPrivateKey, type KeyObject, X509Certificate } from "node:crypto";
import { readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";

/** The files or settings of TLS cannot be used. The message says which, and what to do. */
export class TlsError extends Error {
  override readonly name = "TlsError";
}

export interface NamedPath {
  /** The directive or option that gave the path, for messages. */
  readonly name: string;
  /** Empty: not given. */
  readonly path: string;
}

export interface IdentityFiles {
  readonly certificate: NamedPath;
  readonly key: NamedPath;
  /** Empty: the key is not encrypted. */
  readonly passphrase: string;
}

/** `cert` and `key` are named as the runtime's options are. */
export interface TlsIdentity {
  /** The certificate and its intermediates, as PEM. */
  readonly cert: string;
  /** The decrypted key, as PEM. */
  readonly key: string;
  readonly leaf: X509Certificate;
}

const FILE_BYTES_MAX = 4 * 1024 * 1024;
const CERTIFICATE = /-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g;
/** Of UTF-8, read as Latin-1. Editors on Windows write it. */
const BYTE_ORDER_MARK = /^\xef\xbb\xbf/;
const ENCRYPTED_KEY = /BEGIN ENCRYPTED PRIVATE KEY|Proc-Type: 4,ENCRYPTED/;

const describe = ({ name, path }: NamedPath): string => `${name} '${path}'`;

function unreadable(file: NamedPath, cause: unknown): TlsError {
  const { code } = cause as NodeJS.ErrnoException;
  return new TlsError(
    `cannot read ${describe(file)} (${code}): check the path, and that this user may read it`,
  );
}

/** Returns undefined for anything but a small regular file: reading a pipe or a device might never end. */
function readSmallFile(path: string): string | undefined {
  const status = statSync(path);
  return status.isFile() && status.size <= FILE_BYTES_MAX
    ? readFileSync(path, "latin1")
    : undefined;
}

function readPem(file: NamedPath): string {
  if (file.path === "") throw new TlsError(`${file.name} is missing: name a PEM file with it`);
  let text: string | undefined;
  try {
    text = readSmallFile(file.path);
  } catch (cause) {
    throw unreadable(file, cause);
  }
  if (text === undefined)
    throw new TlsError(`${describe(file)} is not a file of at most 4 MiB: name a PEM file`);
  return text;
}

function parseCertificates(text: string, file: NamedPath): X509Certificate[] {
  const blocks = text.match(CERTIFICATE) ?? [];
  try {
    if (blocks.length === text.split("-----BEGIN CERTIFICATE-----").length - 1)
      return blocks.map((block) => new X509Certificate(block));
  } catch {
    // Reported below, like a certificate that is cut off.
  }
  throw new TlsError(`${describe(file)} has a damaged certificate: write the file again`);
}

function readCertificates(file: NamedPath): X509Certificate[] {
  const certificates = parseCertificates(readPem(file), file);
  if (certificates.length > 0) return certificates;
  throw new TlsError(
    `${describe(file)} has no certificate: name a PEM file with a line BEGIN CERTIFICATE`,
  );
}

function readKey({ key: file, passphrase }: IdentityFiles): KeyObject {
  const key = readPem(file).replace(BYTE_ORDER_MARK, "");
  try {
    return createPrivateKey({ key, passphrase });
  } catch (cause) {
    const problem = ENCRYPTED_KEY.test(key)
      ? `is encrypted, and its password is ${passphrase === "" ? "missing" : "wrong"}: give the password, or a key without one`
      : "has no private key: name a PEM file with a line BEGIN PRIVATE KEY";
    throw new TlsError(`${describe(file)} ${problem}`, { cause });
  }
}

/** The end of a certificate's validity, in milliseconds since 1970. */
export const endMsOf = (certificate: X509Certificate): number => Date.parse(certificate.validTo);

export const pemOf = (certificates: readonly X509Certificate[]): string =>
  certificates.map((certificate) => certificate.toString()).join("");

/** Throws TlsError unless the certificate is valid at `nowMs` and belongs to the key. */
export function readIdentity(files: IdentityFiles, nowMs: number): TlsIdentity {
  const chain = readCertificates(files.certificate);
  const leaf = chain[0]!;
  const key = readKey(files);
  const certificate = describe(files.certificate);
  if (!leaf.checkPrivateKey(key))
    throw new TlsError(
      `${describe(files.key)} is not the key of the first certificate in ${certificate}: change both together`,
    );
  if (endMsOf(leaf) < nowMs)
    throw new TlsError(`${certificate} expired on ${leaf.validTo}: renew the certificate`);
  if (Date.parse(leaf.validFrom) > nowMs)
    throw new TlsError(`${certificate} is not valid before ${leaf.validFrom}: check the clock`);
  return {
    cert: pemOf(chain),
    key: key.export({ type: "pkcs8", format: "pem" }) as string,
    leaf,
  };
}

/** Files that hold no certificate are skipped, and so are links that lead nowhere. */
function readDirectory(directory: NamedPath): X509Certificate[] {
  let names: string[];
  try {
    names = readdirSync(directory.path).sort();
  } catch (cause) {
    throw unreadable(directory, cause);
  }
  const certificates = names.flatMap((name) => {
    const file = { name: directory.name, path: join(directory.path, name) };
    let text: string | undefined;
    try {
      text = readSmallFile(file.path);
    } catch {
      // Often a key, which only another user may read.
    }
    return parseCertificates(text ?? "", file);
  });
  if (certificates.length > 0) return certificates;
  throw new TlsError(
    `${describe(directory)} has no certificate that this user may read: put the authorities' PEM files there`,
  );
}

/** Returns each authority once; none if neither path is given. Throws TlsError, also if all have expired. */
export function readAuthorities(
  file: NamedPath,
  directory: NamedPath | undefined,
  nowMs: number,
): X509Certificate[] {
  const all = [
    ...(file.path === "" ? [] : readCertificates(file)),
    ...(directory === undefined || directory.path === "" ? [] : readDirectory(directory)),
  ];
  if (all.length > 0 && all.every((authority) => endMsOf(authority) < nowMs))
    throw new TlsError(
      `every authority in ${describe(file.path === "" ? directory! : file)} has expired: renew it`,
    );
  return [...new Map(all.map((authority) => [authority.fingerprint256, authority])).values()];
}
