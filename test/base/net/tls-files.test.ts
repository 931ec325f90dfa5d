/** Files of TLS that openssl makes, and that Redis serves with. */
import { describe, expect, test } from "bun:test";
import { mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { TlsSetup } from "../../../src/app/node/tls-setup.ts";
import { createLogger } from "../../../src/base/logger.ts";
import { readIdentity } from "../../../src/base/net/tls-files.ts";
import { Config } from "../../../src/config/config.ts";
import { diallingTls } from "../../../src/config/dialling-tls.ts";
import { serverFlags, TestAuthority, testCertificates } from "../../support/certificates.ts";
import { SimulatedClock } from "../../support/simulated-clock.ts";

const HAS_OPENSSL = Bun.which("openssl") !== null;
if (!HAS_OPENSSL) console.warn("skipped: files of TLS that openssl makes: no openssl");

const { authority, foreignAuthority, server } = testCertificates();
const newPath = () => join(mkdtempSync(join(dirname(server.certFile), "files-")), "file.pem");

function fileWith(text: string): string {
  const path = newPath();
  writeFileSync(path, text);
  return path;
}

/** Returns the path of the file that the command writes. */
function openssl(line: string): string {
  const path = newPath();
  const { exitCode, stderr } = Bun.spawnSync(["openssl", ...line.split(" "), "-out", path]);
  if (exitCode !== 0) throw new Error(stderr.toString());
  return path;
}

const trusted = (certFile: string, uses = "") =>
  readFileSync(openssl(`x509 -in ${certFile} -trustout ${uses}`.trim()), "latin1");

const configOf = (...flags: string[]) =>
  Config.load({ argv: ["--tls-port", "1", ...serverFlags(server), ...flags], environment: {} });

function credentialsOf(authorities: string, ...flags: string[]) {
  const config = configOf("--tls-ca-cert-file", fileWith(authorities), ...flags);
  const logger = createLogger({ level: "nothing", file: "" });
  return TlsSetup.open({ config, clock: new SimulatedClock(Date.now()), logger })!.credentials;
}

describe.skipIf(!HAS_OPENSSL)("a TRUSTED CERTIFICATE", () => {
  test("serves as the server's certificate", () => {
    const flags = ["--tls-cert-file", fileWith(trusted(server.certFile, "-setalias a"))];
    expect(credentialsOf(authority.cert, ...flags).forListening("yes").cert).toBe(server.cert);
  });

  test.each([
    ["", true, true],
    ["-addtrust clientAuth -addtrust serverAuth", true, true],
    ["-addtrust anyExtendedKeyUsage -addreject serverAuth", true, false],
    ["-addtrust serverAuth", false, true],
    ["-addreject clientAuth", false, true],
    ["-addreject anyExtendedKeyUsage", false, false],
  ])("with '%s' vouches for clients: %p, for servers: %p", (uses, forClients, forServers) => {
    const text = foreignAuthority.cert + trusted(authority.certFile, uses) + authority.cert;
    const credentials = credentialsOf(text, "--tls-cluster", "yes");
    const ca = (isTrusted: boolean) => foreignAuthority.cert + (isTrusted ? authority.cert : "");
    expect(credentials.forListening("yes").ca).toBe(ca(forClients));
    expect(credentials.forDialling().ca).toBe(ca(forServers));
    const config = configOf("--tls-ca-cert-file", fileWith(text));
    expect(diallingTls(config, Date.now()).ca).toBe(ca(forServers));
  });

  test("that is the only authority is refused where its denied use is needed", () => {
    const text = trusted(authority.certFile, "-addtrust clientAuth");
    expect(credentialsOf(text).forListening("yes").ca).toBe(authority.cert);
    expect(() => credentialsOf(text, "--tls-cluster", "yes")).toThrow("is trusted for serverAuth");
  });

  test("that rejects an intermediate of a trusted root is refused", () => {
    const inner = new TestAuthority("inner", {}, authority);
    const text = authority.cert + trusted(inner.certFile, "-addreject clientAuth");
    expect(() => credentialsOf(text)).toThrow("denies clientAuth to an intermediate");
  });
});

describe.skipIf(!HAS_OPENSSL)("a key that is refused", () => {
  const read = (path: string) =>
    readIdentity(
      {
        certificate: { name: "certificate", path: server.certFile },
        key: { name: "key", path },
        passphrase: "made-up",
      },
      Date.now(),
    );

  test.each([
    ["pkcs8 -topk8 -scrypt", "scrypt"],
    ["pkcs8 -topk8 -v2 aes256 -v2prf hmacWithSHA512", "SHA-512"],
    ["pkcs8 -topk8 -v2 camellia256", "Camellia"],
    ["ec -camellia256", "Camellia"],
  ])("after openssl %s works after the command of its message", (line, kind) => {
    const path = openssl(`${line} -in ${server.keyFile} -passout pass:made-up`);
    expect(() => read(path)).toThrow(kind);
    let command = "";
    try {
      read(path);
    } catch (error) {
      command = /openssl (.*) -out/.exec(`${error}`)![1]!.replaceAll("'", "");
    }
    const converted = openssl(`${command} -passin pass:made-up -passout pass:made-up`);
    expect(read(converted).key).toBe(server.key);
  });

  test.each(["RSA-PSS -pkeyopt rsa_keygen_bits:1024", "ED448 -aes256 -pass pass:made-up"])(
    "is called unsupported if it is of %s",
    (kind) => {
      const path = openssl(`genpkey -algorithm ${kind}`);
      expect(() => read(path)).toThrow(/RSA-PSS, Ed448.* not supported: .* openssl genpkey/);
    },
  );

  test("is called damaged if it is cut off", () => {
    expect(() => read(fileWith(server.key.slice(0, 99)))).toThrow("has a damaged key");
  });
});
