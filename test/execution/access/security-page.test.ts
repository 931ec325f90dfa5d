/** The commands of docs/security.md, run as they stand there, give a closed server. */
import { expect, test } from "bun:test";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { DKV } from "../../support/dkv-program.ts";
import { askValue, RawConnection } from "../../support/raw-connection.ts";
import { type ServerProcess, startServer } from "../../support/server-process.ts";

const HAS_OPENSSL = Bun.which("openssl") !== null;
if (!HAS_OPENSSL) console.warn("skipped: the commands of docs/security.md: no openssl");

/** Returns the words of each line of the page's examples. */
function examplesOf(page: string): string[][] {
  const text = readFileSync(join(import.meta.dir, "../../../docs", page), "utf8");
  return [...text.matchAll(/^ {4}(\S.*)$/gm)].map(([, line]) => line!.split(" "));
}

test.skipIf(!HAS_OPENSSL)(
  "the folder and the user of the page on security close a server",
  async () => {
    const [init, setUser] = examplesOf("security.md") as [string[], string[]];
    const cwd = mkdtempSync(join(tmpdir(), "dkv-security-"));
    const read = (name: string) => readFileSync(join(cwd, "dkv-cluster", name), "utf8");
    const machine = join(cwd, "dkv-cluster/db1");
    const tls = examplesOf("tls.md")
      .slice(0, 5)
      .flatMap(([name, value]) => [`--${name}`, value!.replace("/etc/dkv", machine)]);
    let server: ServerProcess | undefined;
    try {
      const shell = Bun.spawnSync([...DKV, ...init.slice(1)], { cwd });
      expect(shell.exitCode, shell.stderr.toString()).toBe(0);
      server = await startServer((port, directory) => [
        ...[...DKV, join(machine, "secrets.conf"), ...tls],
        ...["--dir", directory, "--tls-port", `${port}`],
      ]);
      const client = await RawConnection.open(server.port, { ca: read("ca.pem") });
      expect(await askValue(client, "GET", "app:1")).toStartWith("-NOAUTH");
      expect(await askValue(client, "AUTH", read("password").trim())).toBe("OK");
      expect(await askValue(client, ...setUser)).toBe("OK");
      expect(await askValue(client, "AUTH", "app", setUser[4]!.slice(1))).toBe("OK");
      expect(await askValue(client, "SET", "app:1", "x")).toBe("OK");
      expect(await askValue(client, "GET", "other:1")).toStartWith("-NOPERM");
      expect(await askValue(client, "INFO", "secrets")).not.toContain("requirepass");
      client.close();
    } finally {
      await server?.stop();
      rmSync(cwd, { recursive: true });
    }
  },
);
