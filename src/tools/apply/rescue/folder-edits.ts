/** The edits that a rescue makes in the folder: a machine's new name, and a new path in ZooKeeper. */
import { X509Certificate } from "node:crypto";
import { isIP, isIPv6 } from "node:net";
import { basename } from "node:path";
import { listText } from "../../../base/text/figures.ts";
import { namesOfMachine, signCertificate } from "../../setup/certificates.ts";
import { checkHosts } from "../../setup/init-cluster.ts";
import { ToolError } from "../../tool-error.ts";
import type { ClusterFolder, MachineFolder } from "../folder/cluster-folder.ts";
import { withDirective } from "../folder/settings-text.ts";
import type { Site } from "../procedure.ts";

/** One word of `--replace`. Both names are equal for `db2`, and differ for `db2=db4`. */
export interface Replacement {
  readonly from: string;
  readonly to: string;
}

const SUFFIX_DIGITS = 8;
const bracketed = (host: string) => (isIPv6(host) ? `[${host}]` : host);

/** Throws ToolError. */
export function replacementsOf(words: readonly string[] = []): Replacement[] {
  const replacements = words.map((word) => {
    const [from = "", to = from, ...rest] = word.split("=").map((each) => each.trim());
    if (from === "" || to === "" || rest.length > 0)
      throw new ToolError(`--replace cannot read '${word}'`, { hint: "Write db2, or db2=db4." });
    return { from, to };
  });
  const names = replacements.flatMap(({ from, to }) => [...new Set([from, to])]);
  if (new Set(names).size < names.length)
    throw new ToolError("--replace names a machine twice", { hint: "Name each one once." });
  return replacements;
}

/** Throws ToolError if the folder has no such machine. */
export function requireMachine(folder: ClusterFolder, host: string): MachineFolder {
  const machine = folder.machine(host);
  if (machine?.service("gateway") !== undefined)
    throw new ToolError(`${host} is a gateway, which has no data`, {
      hint: "Plain dkv cluster apply sets it up again. For another name: --drop-gateways, then --gateways.",
    });
  if (machine !== undefined) return machine;
  throw new ToolError(`${folder.path} has no machine ${host}`, {
    hint: `Its machines are ${listText(folder.machines.map((each) => each.host))}.`,
  });
}

/** Edits the file that has the directive, on each machine for which `edit` returns another value. */
function withSetting(
  folder: ClusterFolder,
  directive: string,
  edit: (value: string, machine: MachineFolder) => string,
): ClusterFolder {
  return folder.with(
    folder.folders.flatMap((machine) => {
      const line = machine.settings.lineOf(directive);
      const value = line && edit(line.args[0]!, machine);
      if (line === undefined || value === line.args[0]) return [];
      const path = `${machine.host}/${basename(line.place).replace(/:\d+$/, "")}`;
      return [[path, withDirective(folder.text(path)!, directive, value!)] as const];
    }),
  );
}

const splitAddress = (address: string) =>
  /^([^/]*)(.*)$/s.exec(address)!.slice(1) as [string, string];

/** `id` is hexadecimal. Its start replaces the suffix that an earlier call has given the path. */
export function withZookeeperPath(folder: ClusterFolder, id: string): ClusterFolder {
  return withSetting(folder, "zookeeper", (address) => {
    const [servers, path] = splitAddress(address.trim());
    const stem = path.replace(new RegExp(`(-[0-9a-f]{${SUFFIX_DIGITS}}|/)$`), "") || "/dkv";
    return `${servers}${stem}-${id.slice(0, SUFFIX_DIGITS)}`;
  });
}

function withServer(folder: ClusterFolder, old: MachineFolder, host: string): ClusterFolder {
  const id = old.files.get("myid")?.toString().trim();
  if (id === undefined) return folder;
  const line = new RegExp(`^(\\s*server\\.${id}\\s*[=: ]\\s*)(\\[[^\\]]*\\]|[^:\\s]+)`, "m");
  const names = new Set([old.host, old.endpoint.host].map((each) => bracketed(each).toLowerCase()));
  const servers = folder.machinesWith("zookeeper").map((machine) => {
    const path = `${machine.host}/zoo.cfg`;
    const text = folder.text(path)!.replace(line, (whole, key: string, name: string) => {
      if (/^(0\.0\.0\.0|\[::\])$/.test(name)) return whole;
      names.add(name.toLowerCase());
      return key + bracketed(host);
    });
    return [path, text] as const;
  });
  return withSetting(folder.with(servers), "zookeeper", (address) => {
    const [list, path] = splitAddress(address);
    const renamed = list.replace(/(?<=^\s*|,\s*)(\[[^\]]*\]|[^:,\s]+)/g, (name) =>
      names.has(name.toLowerCase()) ? bracketed(host) : name,
    );
    return renamed + path;
  });
}

function withCertificate(folder: ClusterFolder, old: MachineFolder, host: string, site: Site) {
  const present = folder.text(`${host}/node.pem`);
  if (present === undefined || isFor(present, host)) return folder;
  const [certificate, key] = [folder.files.get("ca.pem"), folder.files.get("ca.key")];
  if (certificate === undefined || key === undefined)
    throw new ToolError(
      `${folder.path} lacks ca.pem or ca.key, so ${host} can get no certificate`,
      {
        hint: `Put them back. With your own CA, first put a certificate for ${host} and its key into ${old.path}.`,
      },
    );
  const names = namesOfMachine(host, folder.certificates);
  const signed = signCertificate(site.system, { certificate, key }, names);
  const both = old.files.has("zookeeper.pem") && Buffer.concat([signed.key, signed.certificate]);
  return folder.with([
    [`${host}/node.key`, signed.key],
    [`${host}/node.pem`, signed.certificate],
    [`${host}/zookeeper.pem`, both || undefined],
  ]);
}

function isFor(pem: string, host: string): boolean {
  try {
    const certificate = new X509Certificate(pem);
    return (
      (isIP(host) === 0 ? certificate.checkHost(host) : certificate.checkIP(host)) !== undefined
    );
  } catch {
    // The check of the machine's files names the damage.
    return true;
  }
}

function withName(stored: ClusterFolder, { from, to }: Replacement, site: Site): ClusterFolder {
  // An earlier run has stored the new name.
  if (stored.machine(from) === undefined && stored.machine(to) !== undefined) return stored;
  const old = requireMachine(stored, from);
  if (from === to) return stored;
  checkHosts({ hosts: [to] });
  if (stored.machines.some(({ host }) => host.toLowerCase() === to.toLowerCase()))
    throw new ToolError(`${to} is a machine of this cluster already`, {
      hint: "Name a new machine, without a folder: this command writes that.",
    });
  let folder = stored.with(
    [...old.files].flatMap(([name, content]) => [
      [`${from}/${name}`, undefined] as const,
      [`${to}/${name}`, content] as const,
    ]),
  );
  for (const directive of ["cluster-announce-ip", "cluster-machine"])
    folder = withSetting(folder, directive, (value, { host }) => (host === to ? to : value));
  return withCertificate(withServer(folder, old, to), old, to, site);
}

/** Returns the folder with the new names of `--replace`. Throws ToolError. */
export function withNewNames(
  stored: ClusterFolder,
  { replace }: { readonly replace?: readonly string[] },
  site: Site,
): ClusterFolder {
  return replacementsOf(replace).reduce((folder, each) => withName(folder, each, site), stored);
}
