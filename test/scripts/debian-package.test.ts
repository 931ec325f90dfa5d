/** Packs a stand-in for the program, and installs nothing. The campaign in test/production installs the real package. */
import { afterAll, describe, expect, test } from "bun:test";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { $ } from "bun";
import packageJson from "../../package.json" with { type: "json" };

const SCRIPT = join(import.meta.dirname, "../../scripts/debian-package.ts");
const ARM64_HEAD = `${"\x7fELF".padEnd(18, "\0")}\xb7\0`;
const HAS_DPKG = Bun.which("dpkg-deb") !== null;
if (!HAS_DPKG) console.warn("skipped: the Debian package: no dpkg-deb on the PATH");

const scratch = fs.mkdtempSync(join(tmpdir(), "dkv-deb-test-"));
afterAll(() => fs.rmSync(scratch, { recursive: true }));

/** Returns the path of the package. */
async function pack(program: string, ...variables: string[]): Promise<string> {
  const path = join(fs.mkdtempSync(join(scratch, "dist-")), "dkv");
  fs.writeFileSync(path, program, "latin1");
  await $`sh -c 'umask 077 && exec "$@"' sh env ${variables} ${process.execPath} ${SCRIPT} ${path}`.quiet();
  return `${path}.deb`;
}

describe.skipIf(!HAS_DPKG)("the Debian package", () => {
  test("has the program and its units, and owns neither settings nor data", async () => {
    const file = await pack(ARM64_HEAD);
    expect(await $`dpkg-deb --field ${file} Version Architecture`.text()).toBe(
      `Version: ${packageJson.version}\nArchitecture: arm64\n`,
    );
    const files = (await $`dpkg-deb --contents ${file}`.text()).match(/^-.*/gm)!;
    expect(files.map((line) => line.replace(/ root\/root .* \./, " ")).sort()).toEqual([
      "-rw-r--r-- /etc/needrestart/conf.d/dkv.conf",
      "-rw-r--r-- /usr/lib/systemd/system/dkv-gateway.service",
      "-rw-r--r-- /usr/lib/systemd/system/dkv-zookeeper.service",
      "-rw-r--r-- /usr/lib/systemd/system/dkv.service",
      "-rw-r--r-- /usr/lib/systemd/system/dkv@.service",
      "-rw-r--r-- /usr/share/doc/dkv/copyright",
      "-rwxr-xr-x /usr/bin/dkv",
      "-rwxr-xr-x /usr/lib/dkv/zookeeper",
    ]);
    const tree = join(scratch, "tree");
    await $`dpkg-deb --raw-extract ${file} ${tree}`;
    expect(fs.readFileSync(join(tree, "usr/lib/systemd/system/dkv.service"), "utf8")).toContain(
      "\nExecStart=/usr/bin/dkv /etc/dkv/dkv.conf --supervised systemd\n",
    );
    expect(fs.readFileSync(join(tree, "usr/lib/systemd/system/dkv@.service"), "utf8")).toMatch(
      /^After=.* dkv-zookeeper.service$.*dkv \/etc\/dkv\/node-%i.conf .*^RuntimeDirectory=dkv-%i$/ms,
    );
    expect(await $`grep -r ^Assert`.cwd(join(tree, "usr/lib/systemd/system")).text()).toBe(
      "dkv.service:AssertPathExists=!/etc/systemd/system/multi-user.target.wants/dkv@1.service\n",
    );
    for (const script of ["postinst", "prerm", "postrm"])
      expect(Bun.spawnSync(["sh", "-n", join(tree, "DEBIAN", script)]).exitCode).toBe(0);
  });

  test("keeps needrestart from restarting each of its units, and no other", async () => {
    const tree = join(scratch, "needrestart");
    await $`dpkg-deb --raw-extract ${await pack(ARM64_HEAD)} ${tree}`;
    const [conffile] = fs.readFileSync(join(tree, "DEBIAN/conffiles"), "utf8").split("\n");
    const units = [...fs.readdirSync(join(tree, "usr/lib/systemd/system")), "dkv@12.service"];
    // needrestart runs the file as Perl, and takes each key for a pattern.
    const judge = `do shift or $@ and die $@; %rules = %{$nrconf{override_rc}};
      for $unit (@ARGV) { print "$unit\\n" if grep { $unit =~ /$_/ && !$rules{$_} } keys %rules }`;
    const others = ["zookeeper.service", "dkvx.service"];
    const spared = await $`perl -e ${judge} ${tree}${conffile} ${units} ${others}`.text();
    expect(spared.trim().split("\n")).toEqual(units);
  });

  test("is made in a temporary folder that passes on its group, as volumes of Kubernetes do", async () => {
    const shared = join(scratch, "shared");
    await $`sh -c 'mkdir -m 2775 "$0"' ${shared}`;
    const file = await pack(ARM64_HEAD, `TMPDIR=${shared}`);
    expect(await $`dpkg-deb --contents ${file}`.text()).not.toContain("r-s");
  });

  test("is left out without dpkg-deb", async () => {
    expect(fs.existsSync(await pack(ARM64_HEAD, `PATH=${scratch}`))).toBe(false);
  });

  test.each([
    ["Windows", "MZ"],
    ["musl", `${ARM64_HEAD}/lib/ld-musl-aarch64.so.1`],
  ])("is left out of a build for %s", async (_, program) => {
    expect(fs.existsSync(await pack(program))).toBe(false);
  });
});
