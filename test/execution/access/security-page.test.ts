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

test.skipIf(!HAS_OPENSSL)(
  "the first three steps of the page on security close a server",
  async () => {
    const page = readFileSync(join(import.meta.dir, "../../../docs/security.md"), "utf8");
    const lines = page.slice(0, page.indexOf("Start it with")).split("\n");
    const script = lines.filter((line) => line.startsWith("    ")).map((line) => line.slice(4));
    const cwd = mkdtempSync(join(tmpdir(), "dkv-security-"));
    const read = (name: string) => readFileSync(join(cwd, "secrets", name), "utf8");
    let server: ServerProcess | undefined;
    try {
      const shell = Bun.spawnSync(["sh", "-ec", script.join("\n")], { cwd });
      expect(shell.exitCode, shell.stderr.toString()).toBe(0);
      server = await startServer((port, directory) => [
        ...[...DKV, join(cwd, "secrets/dkv.conf"), "--dir", directory, "--tls-port", `${port}`],
      ]);
      const identity = { ca: read("ca.pem"), cert: read("app.pem"), key: read("app.key") };
      const client = await RawConnection.open(server.port, identity);
      expect(await askValue(client, "SET", "app:1", "x")).toBe("OK");
      expect(page).toContain(`(error) ${`${await askValue(client, "GET", "other:1")}`.slice(1)}`);
      expect(await askValue(client, "AUTH", "admin", read("admin.password").trim())).toBe("OK");
      expect(await askValue(client, "RESET")).toBe("RESET");
      expect(await askValue(client, "GET", "app:1")).toStartWith("-NOAUTH");
      client.close();
    } finally {
      await server?.stop();
      rmSync(cwd, { recursive: true });
    }
  },
);
