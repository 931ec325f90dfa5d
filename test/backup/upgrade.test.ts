/** version-1/with-directory.json has the directory of a stopped dkv 0.4.0, and its repository. It is never made again. */
import { afterAll, expect, test } from "bun:test";
import { mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { ExportScene, run } from "../migration/export/export-support.ts";
import { runTool } from "../support/tool.ts";
import stored from "./version-1/with-directory.json";

const scene = new ExportScene();
const BACKUP = scene.path("backup");
afterAll(() => scene.stop());

test("a server continues the repository of 0.4.0 without a gap, and the moments of both restore", async () => {
  for (const folder of ["data", "backup"] as const)
    for (const [name, text] of Object.entries(stored[folder])) {
      const path = join(scene.path(folder), name);
      mkdirSync(dirname(path), { recursive: true });
      writeFileSync(path, Buffer.from(text, "base64"));
    }
  const { port } = await scene.dkv("data", "--backup-to", BACKUP, "--backup-keep", "forever");
  expect(await run(port, "SET later 1", "SAVE")).toEqual(["OK", "OK"]);
  const history = readdirSync(join(BACKUP, "histories"))[0]!;
  expect(readdirSync(join(BACKUP, history, "log/server"))).toHaveLength(1);
  const restore = async (name: string, ...flags: string[]) => {
    const { stdout } = await runTool(["restore", BACKUP, "--dir", scene.path(name), ...flags]);
    return /^keys +(\d+)$/m.exec(stdout)?.[1];
  };
  expect(await restore("newest")).toBe("2");
  expect(await restore("rescued", "--before-flush")).toBe("3");
  expect(await restore("then", "--at", `${stored.momentMs}`)).toBe("3");
  const then = await scene.dkv("then");
  const asked = ["GET string", "HGET hash field", "LRANGE list 0 -1", "ACL USERS"];
  expect(await run(then.port, ...asked)).toEqual([
    "second",
    "value",
    ["a", "b"],
    ["app", "default"],
  ]);
});
