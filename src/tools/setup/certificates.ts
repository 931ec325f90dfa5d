/** Makes the CA of a cluster's folder, and the certificates of its machines, with OpenSSL. */
import { X509Certificate } from "node:crypto";
import { isIP } from "node:net";
import { join } from "node:path";
import { decodeText } from "../../base/disk/text-file.ts";
import type { LocalSystem } from "../../base/process/local-system.ts";
import { ToolError } from "../tool-error.ts";

const NEW_CERTIFICATE =
  "req -x509 -config /dev/null -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 3650";

/** Both as PEM. */
export interface KeyPair {
  readonly certificate: Buffer;
  readonly key: Buffer;
}

/** Returns a host name or an address in OpenSSL's form: `DNS:db1` or `IP:10.0.0.1`. */
export const alternativeNameOf = (host: string) =>
  isIP(host) === 0 ? `DNS:${host.toLowerCase()}` : `IP:${host}`;

/** Returns the host names and addresses of a certificate, in OpenSSL's form. */
export function namesIn({ subjectAltName = "" }: X509Certificate): string[] {
  return subjectAltName
    .split(", ")
    .map((name) => name.replace(/^IP Address:/, "IP:"))
    .filter((name) => /^(DNS|IP):[\w.:*-]+$/.test(name));
}

/** Returns the names for a new machine: its own, and those that all `others` have, such as a balancer's. */
export function namesOfMachine(host: string, others: readonly Buffer[] = []): string[] {
  const [first = [], ...rest] = others.map((pem) => namesIn(new X509Certificate(pem)));
  const shared = first.filter((name) => rest.length > 0 && rest.every((it) => it.includes(name)));
  return [alternativeNameOf(host), "DNS:localhost", "IP:127.0.0.1", ...shared];
}

function makePair(system: LocalSystem, options: readonly string[], authority?: KeyPair): KeyPair {
  return system.withScratch((scratch) => {
    const file = (name: string, content: Buffer | string = "") => {
      system.create(join(scratch, name), content);
      return join(scratch, name);
    };
    const signer = authority && [
      ...["-CA", file("ca.pem", decodeText(authority.certificate))],
      ...["-CAkey", file("ca.key", decodeText(authority.key))],
    ];
    const [key, certificate] = [file("new.key"), file("new.pem")];
    const result = system.run("openssl", [
      ...NEW_CERTIFICATE.split(" "),
      ...options,
      ...(signer ?? []),
      ...["-keyout", key, "-out", certificate],
    ]);
    if (!result.isSuccess)
      throw new ToolError(`cannot make a certificate: ${result.output}`, {
        hint: "Install OpenSSL 3.",
      });
    return { certificate: system.read(certificate), key: system.read(key) };
  });
}

/** Each CA has a name of its own: some clients try only the first CA of a name. Throws ToolError. */
export function makeAuthority(system: LocalSystem): KeyPair {
  return makePair(system, [
    ...["-subj", `/CN=dkv-authority-${system.makeSecret().slice(0, 8)}`],
    ...["-addext", "basicConstraints=critical,CA:TRUE"],
    ...["-addext", "keyUsage=critical,keyCertSign"],
  ]);
}

/** Returns a new key and certificate for a machine. The first certificate of `authority` signs. Throws ToolError. */
export function signCertificate(
  system: LocalSystem,
  authority: KeyPair,
  names: readonly string[],
): KeyPair {
  const options = [
    ...["-subj", "/CN=dkv-node"],
    ...["-addext", "basicConstraints=CA:FALSE"],
    ...["-addext", "extendedKeyUsage=serverAuth,clientAuth"],
    ...["-addext", `subjectAltName=${[...new Set(names)].join()}`],
  ];
  return makePair(system, options, authority);
}
