/** The model's secrets and certificates: what each process accepts, and who could not connect. */
import { createHash, X509Certificate } from "node:crypto";
import { fingerprintOf, SECRET_NAMES } from "../../../src/base/secrets.ts";
import {
  loadedBy,
  type ModelFiles,
  type ModelSecrets,
  type Process,
  processes,
  type World,
} from "./model.ts";
import type { ModelProgram } from "./model-site.ts";

export const hashOf = (password: string) => createHash("sha256").update(password).digest("hex");

const parsed = new Map<string, X509Certificate[]>();

function certificatesIn(text = ""): X509Certificate[] {
  const pems = text.match(/-----BEGIN CERTIFICATE[^-]*-----[^-]*-----END CERTIFICATE-----/g) ?? [];
  if (!parsed.has(text))
    parsed.set(
      text,
      pems.map((pem) => new X509Certificate(pem)),
    );
  return parsed.get(text)!;
}

const verdicts = new Map<string, boolean>();

/** Returns true without TLS, too. */
function trusts(authorities: string | undefined, identity: string | undefined): boolean {
  if (identity === undefined) return true;
  const key = `${authorities}${identity}`;
  if (!verdicts.has(key)) {
    const [leaf] = certificatesIn(identity);
    verdicts.set(
      key,
      certificatesIn(authorities).some(({ publicKey }) => leaf!.verify(publicKey)),
    );
  }
  return verdicts.get(key)!;
}

const filesOf = ({ service }: Process) => service.loaded!.files;
const identityOf = (each: Process) => filesOf(each)["node.pem"] ?? filesOf(each)["zookeeper.pem"];
const authoritiesOf = (each: Process) =>
  filesOf(each)["ca.pem"] ?? filesOf(each)["zookeeper-ca.pem"];

function acceptedBy(node: Process, name: string): string[] {
  return [name, `${name}-also`].flatMap((it) => loadedBy(node).settings.get(it) || []);
}

export const opensBackup = ({ secrets }: World, files: ModelFiles) =>
  ["backup.key", "backup.key.also"].some((name) => files[name]?.trim() === secrets!.backupKey);

/** Returns what a client with these credentials would be refused by. */
export function refusalsOf(world: World, { password, ca }: ModelSecrets["clients"]): string[] {
  return processes(world, "node").flatMap((node) => {
    const hashes = world.secrets!.storedPasswords ?? acceptedBy(node, "requirepass").map(hashOf);
    return [
      ...(hashes.includes(hashOf(password)) ? [] : [`${node.host} refuses the password`]),
      ...(acceptedBy(node, "sentinel-password").includes(password)
        ? []
        : [`${node.host}'s Sentinel port refuses`]),
      ...(!loadedBy(node).endpoint.isTls || trusts(ca, identityOf(node))
        ? []
        : [`${node.host} is not trusted`]),
    ];
  });
}

/** Adds to the outages each link or login that would fail now, and each node that could not open the backup. */
export function noteRefusals(world: World): void {
  if (world.secrets === undefined) return;
  const nodes = processes(world, "node");
  const gateways = processes(world, "gateway");
  const all = [...nodes, ...gateways, ...processes(world, "zookeeper")];
  const found = refusalsOf(world, world.secrets.clients);
  for (const one of all)
    for (const other of all)
      if (!trusts(authoritiesOf(one), identityOf(other)))
        found.push(`${one.service.kind} on ${one.host} does not trust ${other.host}`);
  for (const one of nodes) {
    if (!opensBackup(world, world.machines[one.host]!.files))
      found.push(`${one.host} cannot open the backup`);
    for (const other of [...nodes, ...gateways])
      if (!acceptedBy(one, "cluster-secret").includes(acceptedBy(other, "cluster-secret")[0]!))
        found.push(`${one.host} refuses the secret of ${other.host}`);
  }
  world.outages.push(...found.filter((each) => !world.outages.includes(each)));
}

/** Answers INFO secrets, ACL USERS, ACL GETUSER default, and ACL SETUSER default with rules for hashes. */
export function answerOf(world: World, node: Process, words: readonly string[]): string {
  const { secrets } = world;
  const { settings } = loadedBy(node);
  if (words.join(" ") === "INFO secrets") {
    const certificates = [identityOf(node), authoritiesOf(node)].flatMap((it) =>
      certificatesIn(it),
    );
    return [
      ...SECRET_NAMES.map(
        (it) => `${it.replaceAll("-", "_")}:${fingerprintOf(settings.get(it) ?? "")}`,
      ),
      `default_user_stored:${secrets?.storedPasswords === undefined ? 0 : 1}`,
      `tls_serials:${certificates.map(({ serialNumber }) => serialNumber)}`,
    ].join("\r\n");
  }
  const hashes = new Set(secrets?.storedPasswords ?? acceptedBy(node, "requirepass").map(hashOf));
  if (words.join(" ") === "ACL GETUSER default") return `flags,on,passwords,${[...hashes]}`;
  if (words.join(" ") === "ACL USERS") return `${[...(secrets?.storedUsers ?? []), "default"]}`;
  if (words.slice(0, 3).join(" ") !== "ACL SETUSER default")
    throw new Error(`the model has no answer to ${words[0]}`);
  for (const rule of words.slice(3)) {
    if (rule.startsWith("#")) hashes.add(rule.slice(1));
    else if (!hashes.delete(rule.slice(1))) throw new Error("the user lacks this password");
  }
  secrets!.storedPasswords = [...hashes];
  return "OK";
}

export const REKEY: ModelProgram = (world, { files }, words) => {
  if (words[2] !== "rekey") return undefined;
  if (!opensBackup(world, files)) return { status: 2, stdout: "", stderr: "the key does not fit" };
  const name = words
    .find((it) => it.startsWith("--new-key-file="))!
    .split("/")
    .at(-1)!;
  world.secrets!.backupKey = files[name]!.trim();
  return { status: 0, stdout: "", stderr: "" };
};

/** `dkv cli` on a gateway's host. */
export const ASK_GATEWAY: ModelProgram = (world, { host }, words, { variables = {} }) => {
  if (words[1] !== "cli") return undefined;
  const gateway = processes(world, "gateway").find((each) => each.host === host);
  if (gateway === undefined) return { status: 2, stdout: "", stderr: "cannot connect" };
  const hashes = world.secrets!.storedPasswords ?? acceptedBy(gateway, "requirepass").map(hashOf);
  if (!hashes.includes(hashOf(variables["DKV_CLI_AUTH"]!)))
    world.outages.push(`${host} refuses the password of the tool`);
  return { status: 0, stdout: answerOf(world, gateway, words.slice(-2)), stderr: "" };
};
