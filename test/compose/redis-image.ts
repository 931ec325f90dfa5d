/** Uses the two servers of redis-image.yml, each from the other's container. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import type { Project } from "./project.ts";

export const REDIS_IMAGE_FILE = "test/compose/redis-image.yml";
const PASSWORDS = {
  official: readFileSync(join(import.meta.dirname, "password"), "utf8").trim(),
  bitnami: "made-up-password",
};

export async function checkRedisImage(
  project: Project,
  expectThat: (isSo: boolean, what: string) => void,
): Promise<void> {
  const expectReply = async (host: keyof typeof PASSWORDS, line: string, reply: string) => {
    const password = reply === "NOAUTH" ? "" : PASSWORDS[host];
    const cli = ["env", `REDISCLI_AUTH=${password}`, "redis-cli", "-h", host, ...line.split(" ")];
    const text = await project.inside(host === "official" ? "bitnami" : "official", cli);
    expectThat(text.includes(reply), `${host} answers ${line} with ${reply}`);
  };
  for (const host of ["official", "bitnami"] as const) {
    await expectReply(host, "GET key", "NOAUTH");
    await expectReply(host, "SET key kept", "OK");
  }
  await expectReply("bitnami", "FLUSHALL", "unknown command");
  await expectReply("bitnami", "CONFIG GET maxclients", "77");
  await project.stop();
  const codes = await project.exitCodes();
  expectThat(
    codes.length === 2 && codes.every((line) => line.endsWith(" 0")),
    "both have got the signal, and ended with code 0",
  );
  await project.remove(false);
  await project.up();
  await expectReply("official", "GET key", "kept");
}
