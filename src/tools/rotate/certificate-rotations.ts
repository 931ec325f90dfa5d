/**
 * The rotations of the machines' certificates, in one round, and of their CA.
 *
 * Invariant: the first certificate in the folder's ca.pem belongs to ca.key, and has signed the machines' certificates.
 * A machine's ca.pem may have further authorities of the operator's, and keeps them.
 */
import { createPrivateKey, X509Certificate } from "node:crypto";
import { isIP } from "node:net";
import { join } from "node:path";
import type { ClusterFolder, FolderEdits } from "../apply/folder/cluster-folder.ts";
import {
  alternativeNameOf,
  makeAuthority,
  namesIn,
  signCertificate,
} from "../setup/certificates.ts";
import { ANY_GATEWAY } from "../setup/machine-files.ts";
import { ToolError } from "../tool-error.ts";
import type { InForce } from "./in-force.ts";
import type { RotateContext, Rotation } from "./rotation.ts";

const PEM = /-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----\r?\n?/g;
const BUNDLE = /(^|\/)(zookeeper-)?ca\.pem$/;
const NAME = /^(\*\.)?([a-z\d_][a-z\d_-]*\.)*(?!\d+$)[a-z\d_][a-z\d_-]*$/i;
const FIXES = ["certificate-expiring", "zookeeper-certificate-expiring"];

/** Throws ToolError if the file is missing or damaged. */
function parsed<T>(folder: ClusterFolder, file: string, parse: (text: string) => T): T {
  try {
    return parse(folder.text(file)!);
  } catch (cause) {
    throw new ToolError(`${join(folder.path, file)} is missing, or cannot be read`, {
      hint: "Put it back. Certificates of a CA of your own are replaced in the folder, and installed by dkv cluster apply.",
      cause,
    });
  }
}

const certificatesOf = (text: string) => text.match(PEM)!.map((pem) => new X509Certificate(pem));

/** Returns the certificate in the folder's ca.pem that belongs to the key. Throws ToolError. */
function authorityOf(folder: ClusterFolder, keyFile: string): X509Certificate {
  const key = parsed(folder, keyFile, createPrivateKey);
  const found = parsed(folder, "ca.pem", certificatesOf).find((it) => it.checkPrivateKey(key));
  if (found !== undefined) return found;
  throw new ToolError(`${join(folder.path, keyFile)} belongs to no certificate in ca.pem`, {
    hint: "Put back the two files that belong together.",
  });
}

const certifiedMachines = ({ folders }: ClusterFolder) =>
  folders.filter(({ files }) => files.has("node.pem"));

const leafOf = (folder: ClusterFolder, host: string) =>
  parsed(folder, `${host}/node.pem`, certificatesOf)[0]!;

function requireStart({ folder, flags }: RotateContext): void {
  const wrong = flags.name?.find(
    (name) => (isIP(name) === 0 && !NAME.test(name)) || name.includes("%"),
  );
  if (wrong !== undefined)
    throw new ToolError(`'${wrong}' is no name for a certificate`, {
      hint: "Give a host name or an address, without a port.",
    });
  if (certifiedMachines(folder).length === 0)
    throw new ToolError(`${folder.path} has no certificates`, {
      hint: "A folder of dkv 0.14.0 or earlier has them only with --tls. To turn TLS on: docs/tls.md.",
    });
  const { publicKey } = authorityOf(folder, "ca.key");
  const foreign = certifiedMachines(folder).find(
    ({ host }) => !leafOf(folder, host).verify(publicKey),
  );
  if (foreign !== undefined)
    throw new ToolError(
      `another CA than the folder's has signed ${join(foreign.path, "node.pem")}`,
      {
        hint: "Replace such certificates in the folder, and run dkv cluster apply.",
      },
    );
}

/** Gives each machine a new key and certificate, with the names that it had. */
function* renewed({ folder, flags, site }: RotateContext, keyFile: string): FolderEdits {
  const certificate = Buffer.from(`${authorityOf(folder, keyFile)}`);
  const authority = { certificate, key: folder.files.get(keyFile)! };
  for (const { host, files } of certifiedMachines(folder)) {
    const names = [...namesIn(leafOf(folder, host)), ...(flags.name ?? []).map(alternativeNameOf)];
    const signed = signCertificate(site.system, authority, names);
    yield [`${host}/node.key`, signed.key];
    yield [`${host}/node.pem`, signed.certificate];
    if (files.has("zookeeper.pem"))
      yield [`${host}/zookeeper.pem`, Buffer.concat([signed.key, signed.certificate])];
  }
}

const inForce: InForce = ({ files }, fields) => {
  const serialsIn = (file: string) =>
    (`${files.get(file) ?? ""}`.match(PEM) ?? []).map((it) => new X509Certificate(it).serialNumber);
  const [own, ...authorities] = fields.get("tls_serials")!.split(",");
  if (own !== serialsIn("node.pem")[0]) return "node.pem";
  return serialsIn("ca.pem").every((it) => authorities.includes(it)) ? undefined : "ca.pem";
};

export const CERTIFICATES: Rotation = {
  name: "certificates",
  fixes: FIXES,
  inForce,
  requireStart,
  requireSameWish({ folder, flags }) {
    const leaf = leafOf(folder, certifiedMachines(folder)[0]!.host);
    const lacking = flags.name?.find((name) =>
      isIP(name) === 0 ? !namesIn(leaf).includes(alternativeNameOf(name)) : !leaf.checkIP(name),
    );
    if (lacking !== undefined)
      throw new ToolError(`a rotation without the name ${lacking} has begun`, {
        hint: "Bring it to its end without --name, and then begin another.",
      });
  },
  rounds: [
    {
      title: "machines get new keys and certificates",
      edit: (context) => renewed(context, "ca.key"),
    },
  ],
  end: ({ folder }) => ({
    edits: [],
    words: [
      `The machines have new certificates. Clients need no change. The CA is valid until ${authorityOf(folder, "ca.key").validTo}.`,
    ],
  }),
};

/** Edits each file of authorities. */
function bundles(folder: ClusterFolder, edit: (text: string) => string): FolderEdits {
  const paths = [...folder.files.keys()].filter((path) => BUNDLE.test(path));
  return paths.map((path) => [path, edit(folder.text(path)!)]);
}

function without(text: string, { fingerprint256 }: X509Certificate): string {
  return text.replace(PEM, (pem) =>
    new X509Certificate(pem).fingerprint256 === fingerprint256 ? "" : pem,
  );
}

const hasTlsClients = ({ folders }: ClusterFolder) =>
  folders.some(
    ({ endpoint, settings }) =>
      endpoint.isTls || ["http-tls", "sentinel-tls"].some((name) => settings.get(name) === "yes"),
  );

const hasOwnEnsemble = (folder: ClusterFolder) => folder.machinesWith("zookeeper").length === 0;

export const CA: Rotation = {
  name: "ca",
  fixes: FIXES,
  inForce,
  requireStart,
  rounds: [
    {
      title: "machines trust the old CA and a new one",
      edit(context) {
        const { folder, site } = context;
        const { certificate, key } = makeAuthority(site.system);
        const both = (text: string) => `${text.trimEnd()}\n${certificate}`;
        const edits = [["ca.key.also", key] as const, ...bundles(folder, both)];
        // Its hosts get files only in the pause, and must be trusted after the last round.
        const early = renewed({ ...context, folder: folder.with(edits) }, "ca.key.also");
        return [...edits, ...[...early].filter(([path]) => path.startsWith(`${ANY_GATEWAY}/`))];
      },
    },
    {
      title: "machines get certificates of the new CA",
      edit(context) {
        const { folder } = context;
        const fresh = authorityOf(folder, "ca.key.also");
        return [
          ["ca.key", folder.files.get("ca.key.also")],
          ["ca.key.also", folder.files.get("ca.key")],
          ["ca.pem", `${fresh}${without(folder.text("ca.pem")!, fresh)}`],
          ...renewed(context, "ca.key.also"),
        ];
      },
    },
    {
      title: "machines no longer trust the old CA",
      edit({ folder }) {
        const old = authorityOf(folder, "ca.key.also");
        return bundles(folder, (text) => without(text, old));
      },
    },
  ],
  pause: {
    round: 1,
    isNeeded: (folder) =>
      hasTlsClients(folder) || hasOwnEnsemble(folder) || folder.machine(ANY_GATEWAY) !== undefined,
    words: (folder) => [
      `${join(folder.path, "ca.pem")} has the old CA and the new one now.${hasTlsClients(folder) ? " Give it to all that connect: applications, HAProxy, Prometheus and browsers." : ""}`,
      ...(hasOwnEnsemble(folder)
        ? ["If your ZooKeeper checks the nodes' certificates, it needs the file, too."]
        : []),
    ],
  },
  end: ({ folder }) => ({
    edits: [["ca.key.also", undefined]],
    words: [
      `${join(folder.path, "ca.pem")} has only the new CA now. ${hasTlsClients(folder) ? "Give it to the clients, so that they no longer trust the old one." : "Clients need no change."}`,
    ],
  }),
};
