/** `bun scripts/debian-package.ts <program>`: packs the built file and deploy/debian with dpkg-deb, into the program's folder. */
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import packageJson from "../package.json" with { type: "json" };

const ELF_MACHINE_OFFSET = 18;
const ARCHITECTURES: Readonly<Record<number, string>> = { 62: "amd64", 183: "arm64" };
/** The name of the dynamic loader is within these bytes. */
const ELF_HEAD_BYTES = 4096;
const NEEDRESTART = "etc/needrestart/conf.d/dkv.conf";

const read = (name: string) =>
  fs.readFileSync(join(import.meta.dirname, "..", name), "utf8").replaceAll("\r\n", "\n");

/** Returns undefined if Debian cannot run the program. */
function architectureOf(program: Buffer): string | undefined {
  const head = program.toString("latin1", 0, ELF_HEAD_BYTES);
  if (!head.startsWith("\x7fELF") || head.includes("ld-musl")) return undefined;
  return ARCHITECTURES[program.readUInt16LE(ELF_MACHINE_OFFSET)];
}

/** Returns the unit for a clone, changed to start the built file. */
function packagedUnit(): string {
  return read("deploy/systemd/dkv.service")
    .replace(/^#.*\n/gm, "")
    .replace(/^ExecStart=.*main\.ts/m, "ExecStart=/usr/bin/dkv");
}

/** Beside dkv@1, a `systemctl restart dkv` would try for ever, and take the directory at that node's next restart. */
function singleUnit(): string {
  const enabled = "/etc/systemd/system/multi-user.target.wants/dkv@1.service";
  return packagedUnit().replace(/^Wants=.*/m, `$&\nAssertPathExists=!${enabled}`);
}

/** Returns the template for several nodes on one machine. At a shutdown they stop first, since a handover needs ZooKeeper. */
function templateUnit(): string {
  return packagedUnit()
    .replace(/^Description=.*/m, "Description=dkv, node %i of this machine")
    .replace(/^After=.*/m, "$& dkv-zookeeper.service")
    .replace("/etc/dkv/dkv.conf", "/etc/dkv/node-%i.conf")
    .replace(/^RuntimeDirectory=.*/m, "$&-%i");
}

function fillTree(tree: string, program: Buffer, architecture: string): void {
  const add = (name: string, mode: number, content: string | Buffer): void => {
    fs.mkdirSync(dirname(join(tree, name)), { recursive: true });
    fs.writeFileSync(join(tree, name), content, { mode });
  };
  const fields = [
    `Version: ${packageJson.version}`,
    `Architecture: ${architecture}`,
    `Installed-Size: ${Math.ceil(program.length / 1024)}`,
  ];
  add("DEBIAN/control", 0o644, `${read("deploy/debian/control")}${fields.join("\n")}\n`);
  for (const script of ["postinst", "prerm", "postrm"])
    add(`DEBIAN/${script}`, 0o755, read(`deploy/debian/${script}`));
  add("DEBIAN/conffiles", 0o644, `/${NEEDRESTART}\n`);
  add(NEEDRESTART, 0o644, read("deploy/debian/needrestart.conf"));
  add("usr/bin/dkv", 0o755, program);
  add("usr/lib/dkv/zookeeper", 0o755, read("deploy/debian/zookeeper"));
  add("usr/share/doc/dkv/copyright", 0o644, read("LICENSE"));
  const units = "usr/lib/systemd/system";
  add(`${units}/dkv.service`, 0o644, singleUnit());
  add(`${units}/dkv@.service`, 0o644, templateUnit());
  for (const unit of ["dkv-zookeeper.service", "dkv-gateway.service"])
    add(`${units}/${unit}`, 0o644, read(`deploy/debian/${unit}`));
}

/** Returns the exit status. */
function pack(path: string): number {
  const output = join(dirname(path), "dkv.deb");
  // The package of an earlier build must not pass for this one.
  fs.rmSync(output, { force: true });
  const program = fs.readFileSync(path);
  const architecture = architectureOf(program);
  if (architecture === undefined || Bun.which("dpkg-deb") === null) {
    console.error("dkv: no Debian package: that needs dpkg-deb, and a build for Linux with glibc");
    return 0;
  }
  process.umask(0o022);
  const scratch = fs.mkdtempSync(join(tmpdir(), "dkv-deb-"));
  try {
    // dpkg-deb refuses folders that have inherited the setgid bit.
    fs.chmodSync(scratch, 0o700);
    const tree = join(scratch, "tree");
    fillTree(tree, program, architecture);
    // Every dpkg reads gzip, and it packs faster than the default, xz.
    const words = ["dpkg-deb", "--root-owner-group", "-Zgzip", "-z6", "--build", tree, output];
    if (!Bun.spawnSync(words, { stderr: "inherit" }).success) return 1;
    console.error(`dkv: ${output} is ready, for ${architecture}`);
    return 0;
  } finally {
    fs.rmSync(scratch, { recursive: true });
  }
}

process.exitCode = pack(process.argv[2]!);
