/**
 * `cluster init`: writes a new folder, whole or not at all, for its user alone.
 *
 *     password, backup.key, ca.pem, ca.key      for the operator; no machine gets ca.key
 *     <host>/                                   for `cluster apply`, or `cluster install` on that machine
 */
import { isIP, isIPv6 } from "node:net";
import { join } from "node:path";
import type { LocalSystem } from "../../base/process/local-system.ts";
import { counted } from "../../base/text/figures.ts";
import { shellWord } from "../../base/text/typed-words.ts";
import { Config } from "../../config/config.ts";
import { MachineFolder } from "../apply/folder/cluster-folder.ts";
import { ToolError } from "../tool-error.ts";
import { makeAuthority, namesOfMachine, signCertificate } from "./certificates.ts";
import { gatewayFiles } from "./gateway-files.ts";
import {
  ANY_GATEWAY,
  dkvConf,
  PLACES,
  PORTS,
  type SetupPlan,
  secretsConf,
  zooCfg,
} from "./machine-files.ts";
import { nodeFileOf } from "./machine-nodes.ts";
import { filesForSets, nodeConf } from "./set-files.ts";

/** A mistyped address is not a name: the last label is no number, and does not follow three numbers alone. */
const HOST_NAME = /^(?!(\d+\.){3}[^.]*$)([a-z\d][a-z\d-]*\.)*(?!\d+$)[a-z\d][a-z\d-]*$/i;
const LOCAL_HOST = /^(localhost|127\.[\d.]+|0\.0\.0\.0|::1?)$|%/;

export function initCluster(plan: SetupPlan, system: LocalSystem): void {
  checkHosts(plan);
  checkHosts({ hosts: [...plan.hosts, ...(plan.gateways ?? [])] });
  checkDirectives(plan);
  if (system.exists(plan.out))
    throw new ToolError(`${plan.out} exists, and may have the secrets of a running cluster`, {
      hint: "Name a new folder with --out.",
    });
  system.createDirectory(plan.out, (out) => {
    writeFolders({ ...plan, out }, system);
    writeCertificates({ ...plan, out }, system);
    writeGateways({ ...plan, out }, system);
  });
}

function normalizeHost(host: string): string {
  if (!isIPv6(host) || host.includes("%")) return host.toLowerCase();
  return new URL(`http://[${host}]`).hostname.slice(1, -1);
}

/** Throws ToolError. */
export function checkHosts({ hosts, zones }: Pick<SetupPlan, "hosts" | "zones">): void {
  for (const host of hosts) {
    if ((isIP(host) === 0 && !HOST_NAME.test(host)) || LOCAL_HOST.test(normalizeHost(host)))
      throw new ToolError(`other machines cannot reach '${host}'`, {
        hint: "Give a host name or an address, without a port.",
      });
  }
  if (new Set(hosts.map(normalizeHost)).size < hosts.length)
    throw new ToolError("a host is named twice", { hint: "Name different machines." });
  if (zones !== undefined && (zones.length !== hosts.length || zones.includes("")))
    throw new ToolError(
      `--zones needs ${hosts.length === 3 ? "three names" : counted(hosts.length, "name")}`,
      { hint: "Give one for each host: a,b,c." },
    );
}

function checkDirectives({ hosts, gateways = [], zones, backupTo }: SetupPlan): void {
  const load = (flag: string) => Config.load({ argv: [flag], environment: {} });
  for (const host of [...hosts, ...gateways]) load(`--cluster-machine=${host}`);
  for (const zone of zones ?? []) load(`--availability-zone=${zone}`);
  if (backupTo === undefined) return;
  const place = load(`--backup-to=${backupTo}`).get("backup-to");
  if (!place.startsWith("s3://") && !place.startsWith(`${PLACES.backups}/`))
    throw new ToolError(`the service cannot write a backup to '${backupTo}'`, {
      hint: `Give s3://bucket/prefix, or a folder below a shared mount at ${PLACES.backups}.`,
    });
}

function settingsFiles(plan: SetupPlan, index: number): Map<string, string> {
  const { sets = 1, hosts, out } = plan;
  const text = dkvConf(plan, index);
  if (sets === 1) return new Map([["dkv.conf", text]]);
  const machine = new MachineFolder(hosts[index]!, out, new Map([["dkv.conf", Buffer.from(text)]]));
  return filesForSets(machine, sets).set(nodeFileOf(1), nodeConf(machine, 1));
}

function writeFolders(plan: SetupPlan, system: LocalSystem): void {
  const password = system.makeSecret();
  const backupKey = `${system.makeSecret()}\n`;
  const secrets = secretsConf(password, () => system.makeSecret());
  system.create(join(plan.out, "password"), `${password}\n`);
  system.create(join(plan.out, "backup.key"), backupKey);
  for (const [index, host] of plan.hosts.entries()) {
    const folder = join(plan.out, host);
    system.makeDirectory(folder);
    for (const [name, text] of settingsFiles(plan, index)) system.create(join(folder, name), text);
    system.create(join(folder, "secrets.conf"), secrets);
    system.create(join(folder, "backup.key"), backupKey);
    if (plan.zookeeper !== undefined) continue;
    system.create(join(folder, "zoo.cfg"), zooCfg(plan, index));
    system.create(join(folder, "myid"), `${index + 1}\n`);
  }
}

function writeCertificates(plan: SetupPlan, system: LocalSystem): void {
  const authority = makeAuthority(system);
  system.create(join(plan.out, "ca.pem"), authority.certificate);
  system.create(join(plan.out, "ca.key"), authority.key);
  for (const host of plan.hosts) {
    const folder = join(plan.out, host);
    const { certificate, key } = signCertificate(system, authority, namesOfMachine(host));
    system.create(join(folder, "node.pem"), certificate);
    system.create(join(folder, "node.key"), key);
    system.create(join(folder, "ca.pem"), authority.certificate);
    if (plan.zookeeper !== undefined) continue;
    system.create(join(folder, "zookeeper.pem"), Buffer.concat([key, certificate]));
    system.create(join(folder, "zookeeper-ca.pem"), authority.certificate);
  }
}

function writeGateways({ out, hosts, gateways = [] }: SetupPlan, system: LocalSystem): void {
  const read = (...path: string[]) => system.read(join(out, ...path));
  const names = system.list(join(out, hosts[0]!));
  const nodeFiles = new Map(names.map((name) => [name, read(hosts[0]!, name)]));
  for (const host of gateways) {
    const authority = { certificate: read("ca.pem"), key: read("ca.key") };
    const { certificate, key } = signCertificate(system, authority, namesOfMachine(host));
    const files = gatewayFiles(host, nodeFiles).set("node.pem", certificate).set("node.key", key);
    system.makeDirectory(join(out, host));
    for (const [name, content] of files) system.create(join(out, host, name), content);
  }
}

/** Returns the ports and the next steps, as text. */
export function stepsAfterInit(plan: SetupPlan, command: string): string {
  const { out, hosts, gateways = [], tls, zookeeper, sets = 1 } = plan;
  const span = (port: number) => (sets === 1 ? `${port}` : `${port}-${port + sets - 1}`);
  const zookeeperPorts = `; ${PORTS.zookeeper}, ${PORTS.quorum}, ${PORTS.election} (ZooKeeper)`;
  const notes = [
    sets > 1 &&
      `The cluster is sharded: applications need a gateway or a cluster client, and a common {tag} for the keys of one command.\nEach machine runs dkv@1 to dkv@${sets}. Prometheus needs each of their ports as a target.\nTheir data is in ${PLACES.data}, data-2 and so on: mount the disk at ${PLACES.home}, or set dir in dkv.conf and in each further node's file.`,
    plan.backupTo === undefined && "There is no backup yet: set backup-to in each dkv.conf.",
    zookeeper !== undefined &&
      `The link to your ZooKeeper has no TLS yet: set zookeeper-tls and its files in each dkv.conf.${tls ? " Without that line, no node starts." : ""}`,
    gateways.includes(ANY_GATEWAY) &&
      `${ANY_GATEWAY} is for any number of hosts that apply does not manage. Each needs dkv.deb and a copy.`,
  ].filter(Boolean);
  const forGateways = `\n  for gateways            ${span(PORTS.peer)}; ZooKeeper's ${zookeeper === undefined ? PORTS.zookeeper : "client port"}`;
  return `Wrote ${out}. Keep it safe: it has the password and the backup's key, and replaces a lost machine.

Open these TCP ports:
  for clients             ${span(PORTS.client)}${sets === 1 ? `; ${PORTS.sentinel} (Sentinel)` : ""}
  for operators           ${span(PORTS.http)} (metrics, probes, console)
  between the three only  ${span(PORTS.peer)}${zookeeper === undefined ? zookeeperPorts : ""}${gateways.length > 0 ? forGateways : ""}

Then set the machines up, through ssh:
  ${command} cluster apply ${shellWord(out)} --package dkv.deb
  ${command} cluster status --folder ${shellWord(out)}

Without ssh, install dkv.deb on each machine, copy its folder there, and run:
${[...hosts, ...gateways].map((host) => `  on ${host}: sudo dkv cluster install ${host}`).join("\n")}
${notes.map((note) => `\n${note}\n`).join("")}`;
}
