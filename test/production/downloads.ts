/** The programs of Debian that the campaign keeps below data/production. None is installed on this system. */
import * as fs from "node:fs";
import { join } from "node:path";
import { $ } from "bun";

const KEPT = join(import.meta.dirname, "../../data/production");
export const TOOLS = join(KEPT, "tools");
export const BALANCER = join(KEPT, "haproxy");

/** Unpacks Debian's packages, with the libraries that this system lacks. */
async function unpack(folder: string, names: readonly string[]): Promise<void> {
  if (fs.existsSync(folder)) return;
  const archives = `${folder}.archives`;
  fs.mkdirSync(join(archives, "partial"), { recursive: true });
  const options = ["--download-only", "--reinstall", "--no-install-recommends", "-qq"];
  await $`apt-get install ${options} -o Dir::Cache::archives=${archives} ${names}`;
  for (const name of fs.readdirSync(archives).filter((each) => each.endsWith(".deb")))
    await $`dpkg-deb --extract ${join(archives, name)} ${folder}.part`;
  fs.renameSync(`${folder}.part`, folder);
  fs.rmSync(archives, { recursive: true });
}

export const unpackTools = () => unpack(TOOLS, ["openssh-server", "sudo"]);
export const unpackBalancer = () => unpack(BALANCER, ["haproxy"]);
