/** dkv as people install it: from the tarball of `npm pack`, from a git URL, and as the one file of `npm run build`. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import packageJson from "../../package.json" with { type: "json" };
import { freePort } from "../support/dkv-process.ts";
import { runCommand } from "../support/managed-dkv.ts";
import { askValue, encodeRequest, RawConnection } from "../support/raw-connection.ts";
import { ServerChild } from "../support/server-child.ts";

const ROOT = join(import.meta.dir, "../..");
const INSTALL_MS_MAX = 600_000;

setDefaultTimeout(900_000);

/** Runs a command in `directory` to its end, which has to be a good one; returns its standard output. */
async function run(directory: string, ...words: string[]): Promise<string> {
  const result = await runCommand(["env", "-C", directory, ...words], { msMax: INSTALL_MS_MAX });
  if (result.exitCode !== 0) throw new Error(`${words.join(" ")}\n${result.stderr}`);
  return result.stdout;
}

/** Stems and vectors need packages that are loaded at their first use. */
async function expectSearchWorks(connection: RawConnection): Promise<void> {
  const ask = (line: string) => askValue(connection, ...line.split(","));
  await ask("FT.CREATE,i,SCHEMA,t,TEXT,v,VECTOR,HNSW,6,TYPE,FLOAT32,DIM,1,DISTANCE_METRIC,L2");
  await ask("FT.CREATE,de,LANGUAGE,german,SCHEMA,de,TEXT");
  await ask("HSET,h,t,walking,v,AAAA,de,kindern");
  expect(await ask("FT.SEARCH,de,kinder,NOCONTENT")).toEqual([1, "h"]);
  const query = "FT.SEARCH,i,walks=>[KNN 1 @v $q],NOCONTENT,DIALECT,2,PARAMS,2,q,BBBB";
  expect(await ask(query)).toEqual([1, "h"]);
  await ask("DEL,h");
}

/** Starts `words` as a server in `directory`, uses a key, Lua, search, the console and the backup, and ends it; returns its exit code. */
async function serve(directory: string, words: string[], env = process.env): Promise<number> {
  const server = new ServerChild(join(directory, "data"));
  const { port } = server;
  const args = ["--bind", "127.0.0.1", "--port", `${port}`, "--dir", server.directory];
  args.push("--backup-to", join(directory, "backup"));
  const httpPort = freePort();
  args.push("--http-port", `${httpPort}`);
  server.spawn([...words, ...args], { cwd: directory, env, stderr: "inherit" });
  try {
    await server.ready();
    const connection = await RawConnection.open(port);
    expect(await askValue(connection, "SET", "key", "value")).toBe("OK");
    expect(await askValue(connection, "GET", "key")).toBe("value");
    expect(await askValue(connection, "EVAL", "return redis.call('get','key')", "0")).toBe("value");
    await expectSearchWorks(connection);
    const script = await fetch(`http://127.0.0.1:${httpPort}/console/main.js`);
    expect(await script.text()).toContain("Log in to dkv");
    expect(await askValue(connection, "SAVE")).toBe("OK");
    await run(directory, ...words, "restore", join(directory, "backup"), "--dir", "restored");
    expect(await run(directory, ...words, "check", "restored")).toContain("total=1\n");
    // A signal would end npx, and say nothing of the server behind it.
    connection.send(encodeRequest(["SHUTDOWN"]));
    return await server.exited();
  } finally {
    await server.kill();
  }
}

/** Compiles a user's program against the types of the package in `consumer`, and runs it in Node and in Bun. */
async function expectStartWorks(consumer: string): Promise<void> {
  cpSync(join(ROOT, "test/start/consumer.mts"), join(consumer, "consumer.mts"));
  const tsc = ["node", join(ROOT, "node_modules/typescript/bin/tsc"), "--strict", "--types", ""];
  await run(consumer, ...tsc, "--module", "nodenext", "--target", "es2022", "consumer.mts");
  const expected = { refusal: "TypeError", timeout: ["timeout", "99"], unlike: [] };
  expect(JSON.parse(await run(consumer, "node", "consumer.mjs"))).toEqual(expected);
  expect(JSON.parse(await run(consumer, process.execPath, "consumer.mts"))).toEqual(expected);
}

describe("the package", () => {
  let folder = "";
  /** What is committed, or would be, as a repository of its own. */
  let repository = "";
  let tarball: { filename: string; files: { path: string }[] };

  beforeAll(async () => {
    folder = mkdtempSync(join(tmpdir(), "dkv-package-"));
    repository = join(folder, "repository");
    const names = await run(ROOT, "git", "ls-files", "-z", "-co", "--exclude-standard");
    for (const name of names.split("\0").filter((each) => each !== "")) {
      mkdirSync(dirname(join(repository, name)), { recursive: true });
      cpSync(join(ROOT, name), join(repository, name), { force: true });
    }
    [tarball] = JSON.parse(await run(folder, "npm", "pack", "--json", repository));
    await run(repository, "git", "init", "--quiet");
    await run(repository, "git", "add", "--all");
    const author = ["-c", "user.name=test", "-c", "user.email=test@example.com"];
    await run(repository, "git", ...author, "commit", "--quiet", "--message", "all");
  });
  afterAll(() => rmSync(folder, { recursive: true, force: true }));

  test("npm pack takes what running and the client modules need, and nothing else", () => {
    const tops = new Set(tarball.files.map(({ path }) => path.replace(/\/.*/, "/")));
    const expected = [
      "LICENSE",
      "README.md",
      "bin/",
      "clients/",
      "package.json",
      "scripts/",
      "src/",
    ];
    expect([...tops].sort()).toEqual(expected);
  });

  test.each(["tarball", "git URL"])("npx dkv and the modules work from a %s", async (source) => {
    const consumer = join(folder, source.replace(" ", "-"));
    mkdirSync(consumer);
    const from = source === "tarball" ? join(folder, tarball.filename) : `git+file://${repository}`;
    writeFileSync(join(consumer, "package.json"), "{}");
    const { ioredis, redis } = packageJson.devDependencies;
    const quiet = ["--no-audit", "--no-fund", "--loglevel=error", "--prefer-offline"];
    await run(consumer, "npm", "install", ...quiet, from, `ioredis@${ioredis}`, `redis@${redis}`);
    const load = (name: string) => `import("dkv/clients/${name}")`;
    const script = `Promise.all([${load("ioredis")}, ${load("node-redis")}]).then((all) => console.log(all.flatMap(Object.keys).join()))`;
    expect(await run(consumer, "node", "-e", script)).toBe("Cluster,createCluster\n");
    expect(await serve(consumer, ["npx", "--no-install", "dkv"])).toBe(0);
    if (source === "tarball") await expectStartWorks(consumer);
  });

  test("npm run build makes one file that serves without Node, Bun and packages, also in the background", async () => {
    await run(ROOT, "npm", "run", "build", "--", `--outfile=${join(folder, "alone", "dkv")}`);
    const alone = join(folder, "alone");
    const env = { PATH: "/nowhere", HOME: alone };
    expect(await serve(alone, [join(alone, "dkv")], env)).toBe(0);
    const checked = await runCommand([join(alone, "dkv"), "check", join(alone, "data")]);
    expect(checked).toMatchObject({ exitCode: 0, stdout: expect.stringContaining("total=1\n") });

    const pidfile = join(alone, "pid");
    const place = ["--bind", "127.0.0.1", "--port", `${freePort()}`, "--pidfile", pidfile];
    await run(alone, "./dkv", ...place, "--daemonize", "yes");
    process.kill(Number(readFileSync(pidfile, "utf8")), "SIGTERM");
    while (existsSync(pidfile)) await Bun.sleep(10);
  });
});
