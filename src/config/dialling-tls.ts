/** TLS to a server that is no node of this cluster. It needs no tls-port, and reads the files for each connection. */
import type { TLSOptions } from "bun";
import { readAuthorities, readIdentity, trustedFor } from "../base/net/tls-files.ts";
import type { Config } from "./config.ts";
import { fileOf, identityFiles } from "./paths.ts";

/** Without authorities of its own, dkv trusts the system's. It shows a certificate if it has one. Throws TlsError. */
export function diallingTls(config: Config, nowMs: number): TLSOptions {
  const authorities = readAuthorities(
    fileOf(config, "tls-ca-cert-file"),
    fileOf(config, "tls-ca-cert-dir"),
    nowMs,
  );
  const trust = {
    rejectUnauthorized: true,
    ...(authorities.length > 0 && { ca: trustedFor("serverAuth", authorities) }),
  };
  const files = [identityFiles(config, "tls-client"), identityFiles(config, "tls")].find(
    ({ certificate }) => certificate.path !== "",
  );
  if (files === undefined) return trust;
  const { cert, key } = readIdentity(files, nowMs);
  return { ...trust, cert, key };
}
