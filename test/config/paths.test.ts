/** Where the relative paths of Redis's directives lead. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { X509Certificate } from "node:crypto";
import * as fs from "node:fs";
import * as os from "node:os";
import { join } from "node:path";
import { TlsSetup } from "../../src/app/node/tls-setup.ts";
import { createLogger } from "../../src/base/logger.ts";
import { Config } from "../../src/config/config.ts";
import { diallingTls } from "../../src/config/dialling-tls.ts";
import { loadUsers, saveUsers } from "../../src/execution/access/configured-users.ts";
import { testCertificates } from "../support/certificates.ts";
import { SimulatedClock } from "../support/simulated-clock.ts";

const home = process.cwd();
let root: string;

beforeEach(() => {
  root = fs.realpathSync(fs.mkdtempSync(join(os.tmpdir(), "dkv-paths-")));
  fs.mkdirSync(join(root, "data"));
  process.chdir(root);
});

afterEach(() => {
  process.chdir(home);
  fs.rmSync(root, { recursive: true });
});

const load = (flags: string) => Config.load({ argv: flags.split(" "), environment: {} });
const usersOf = (config: Config) => [...loadUsers(config, () => undefined).keys()];

test.each([
  ["--dir data", "data"],
  ["--dir .", "."],
  ["--port 1", "."],
])("with '%s' the aclfile in '%s' is read and written", (flags, used) => {
  const all = ["data", "."];
  for (const folder of all) fs.writeFileSync(`${folder}/users.acl`, `user in-${folder}\n`);
  const config = load(`--aclfile users.acl ${flags}`);
  expect(usersOf(config)).toEqual([`in-${used}`]);
  expect(config.getString("aclfile")).toBe("users.acl");
  saveUsers(config, new Map([["saved", "off"]]));
  const isSaved = (folder: string) => fs.readFileSync(`${folder}/users.acl`).includes("saved");
  expect(all.filter(isSaved)).toEqual([used]);
});

test("a missing aclfile is reported with its path in dir", () => {
  fs.writeFileSync("users.acl", "user elsewhere\n");
  expect(() => usersOf(load("--dir data --aclfile users.acl"))).toThrow(`${root}/data/users.acl`);
});

test("the files of TLS are found in dir at the start, by CONFIG SET and for dialling", () => {
  const { authority, server, client } = testCertificates();
  fs.mkdirSync("data/cas");
  fs.writeFileSync("data/cas/ca.pem", authority.cert);
  fs.writeFileSync("data/a.pem", server.cert + server.key);
  fs.writeFileSync("data/b.pem", client.cert + client.key);
  const config = load(
    "--dir data --tls-port 1 --tls-cluster yes --tls-cert-file a.pem --tls-key-file a.pem --tls-ca-cert-dir cas",
  );
  const clock = new SimulatedClock(Date.now());
  const logger = createLogger({ level: "nothing", file: "" });
  const { credentials } = TlsSetup.open({ config, clock, logger })!;
  const error = config.set([
    ["tls-client-cert-file", "b.pem"],
    ["tls-client-key-file", "b.pem"],
    ["tls-ca-cert-file", "cas/ca.pem"],
  ]);
  expect(error).toBeUndefined();
  expect(credentials.certificates.map(({ serial }) => serial)).toEqual(
    [server, client, authority].map(({ cert }) => new X509Certificate(cert).serialNumber),
  );
  expect(diallingTls(config, Date.now()).cert).toBe(credentials.forDialling().cert!);
});
