/**
 * The image's entry point without an engine. A copy of the script has its absolute paths moved into a directory, and is linked
 * under the names of the Dockerfile. Its `bun` prints its arguments, or runs dkv.
 */
import { afterAll, describe, expect, test } from "bun:test";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { THREADS_WANTED } from "../../src/base/process/thread-pool.ts";
import { DKV } from "../support/dkv-program.ts";
import { freePort } from "../support/ports.ts";
import { startServer } from "../support/server-process.ts";
import { runProgram, runTool } from "../support/tool.ts";

const read = (name: string) => fs.readFileSync(join(import.meta.dirname, "../..", name), "utf8");
const root = fs.realpathSync(fs.mkdtempSync(join(tmpdir(), "dkv-entry-")));
afterAll(() => fs.rmSync(root, { recursive: true }));

function install(path: string, text: string): string {
  fs.mkdirSync(dirname(join(root, path)), { recursive: true });
  fs.writeFileSync(join(root, path), text, { mode: 0o755 });
  return join(root, path);
}

const script = read("docker/entrypoint.sh").replace(
  /(?<=[ "])\/(data|bitnami|opt\/dkv(?= )|opt\/bitnami\/(?!scripts))/g,
  `${root}$&`,
);
const ENTRY = install("bin/docker-entrypoint.sh", script);
for (const name of /for name in (.*?);/.exec(read("Dockerfile"))![1]!.split(" "))
  fs.symlinkSync(ENTRY, join(root, "bin", name));
install("shown/bun", '#!/bin/sh\nshift 4\nprintf "<%s>" "$@"\n');
install("real/bun", `#!/bin/sh\nshift 4\nexec ${DKV.map((word) => `'${word}'`).join(" ")} "$@"\n`);

const variablesFor = (bun: "shown" | "real") => ({
  PATH: `${root}/${bun}:${root}/bin:/usr/bin:/bin`,
  ...Object.fromEntries(
    [...read("Dockerfile").matchAll(/(DKV_VOLUMES|DKV_IMAGE_VARIABLES)=(\S+)/g)].map(
      ([, name, value]) => [name, value!.replace(/^\//, `${root}/`)],
    ),
  ),
});
const shown = (...words: string[]) => runProgram([ENTRY, ...words], { env: variablesFor("shown") });

test("the entry point widens the pool of threads on two cores, unless it has a size", async () => {
  install("two-cores/nproc", "#!/bin/sh\necho 2\n");
  install("two-cores/bun", "#!/bin/sh\nprintenv UV_THREADPOOL_SIZE\n");
  const PATH = `${root}/two-cores:/usr/bin:/bin`;
  const sizeWith = async (env: Record<string, string>) =>
    (await runProgram([ENTRY], { env: { PATH, ...env } })).stdout;
  expect(await sizeWith({})).toBe(`${THREADS_WANTED}\n`);
  expect(await sizeWith({ UV_THREADPOOL_SIZE: "3" })).toBe("3\n");
});

describe("the entry point", () => {
  const config = install("mounted", "port 1\n");

  test.each<[string[], string]>([
    [[], "<server>"],
    [["--requirepass", "a b"], "<server><--requirepass><a b>"],
    [["/etc/none.conf"], "<server></etc/none.conf>"],
    [[config], `<server><${config}>`],
    [["nonsense"], "<nonsense>"],
    [["valkey-server", "--save", ""], "<server><--save><>"],
    [["docker-entrypoint.sh", "redis-server"], "<server>"],
    [["/opt/bitnami/scripts/redis/run.sh", "--port", "1"], "<server><--port><1>"],
    [["valkey-cli", "ping"], "<cli><--redis-status><ping>"],
    [["redis-sentinel", "a.conf"], "<redis-sentinel>"],
    [["sh", "-c", 'redis-server --port "$(echo 1)"'], "<server><--port><1>"],
    [["/bin/sh", "-c", "printf other"], "other"],
    [[install("start", "#!/bin/sh\nprintf script")], "script"],
  ])("runs %j", async (words, stdout) => {
    expect(await shown(...words)).toEqual({ status: 0, stdout, stderr: "" });
  });

  test("gives dkv each of its commands, also if a program has that name", async () => {
    const commands = /Commands: (.*);/.exec((await runTool(["nonsense"])).stderr)![1]!.split(", ");
    for (const command of commands) {
      install(`shown/${command}`, "#!/bin/sh\n");
      expect((await shown(command)).stdout).toBe(`<${command}>`);
    }
  });

  test("runs the server in /data, unless its file is in the working directory", async () => {
    install("opt/dkv/here.conf", "");
    install("data/own.conf", "");
    install("shown/bun", "#!/bin/sh\npwd\n");
    const options = { env: variablesFor("shown"), cwd: `${root}/opt/dkv` };
    const placeOf = async (file: string) => (await runProgram([ENTRY, file], options)).stdout;
    expect(await placeOf("own.conf")).toBe(`${root}/data\n`);
    expect(await placeOf(config)).toBe(`${root}/data\n`);
    expect(await placeOf("here.conf")).toBe(`${root}/opt/dkv\n`);
  });

  test("refuses a file in Bitnami's mounted-etc that would not be read", async () => {
    const file = install("opt/bitnami/valkey/mounted-etc/overrides.conf", "");
    const { status, stderr } = await shown("redis-server");
    expect([status, stderr]).toEqual([1, expect.stringContaining(`Add --include ${file}`)]);
    for (const words of [[file], ["--include", file], [`--include=${file}`]])
      expect((await shown("redis-server", ...words)).status).toBe(0);
    fs.rmSync(join(root, "opt/bitnami"), { recursive: true });
  });
});

const inImage = (variables: Record<string, string>, ...words: string[]) => [
  ...[
    "env",
    ...Object.entries({ ...variablesFor("real"), ...variables }).map((it) => it.join("=")),
  ],
  ...[ENTRY, ...words],
];

test.each([
  ["the dir of a file", "volume", [install("volume.conf", `dir ${root}/volume\n`)]],
  ["Bitnami's volume", "bitnami/redis/data", []],
])("the data goes to %s, unless /data has some", async (_, volume, words) => {
  const directory = join(root, volume);
  fs.mkdirSync(directory, { recursive: true });
  const flags = (port: number) => [...words, "--port", `${port}`, "--bind", "127.0.0.1"];
  const identity = install("data/IDENTITY", "");
  const { status, stderr } = await runProgram(inImage({}, ...flags(freePort())));
  expect([status, stderr]).toEqual([1, expect.stringContaining(`or set DKV_DIR=${root}/data`)]);
  fs.rmSync(identity);
  await (await startServer((port) => inImage({}, ...flags(port)))).stop();
  expect([fs.existsSync(identity), fs.readdirSync(directory)]).toEqual([
    false,
    expect.arrayContaining(["IDENTITY"]),
  ]);
  fs.rmSync(join(root, volume.split("/")[0]!), { recursive: true });
});

test("a command for Redis's image starts dkv with Bitnami's variables, and redis-cli ping checks its health", async () => {
  const variables = variablesFor("real");
  const given = { REDIS_PASSWORD: "made-up", REDIS_DISABLE_COMMANDS: "FLUSHALL" };
  const script = 'exec redis-server "$@"';
  const server = await startServer((port) =>
    inImage(given, "sh", "-c", script, "sh", "--port", `${port}`, "--loglevel", "nothing"),
  );
  const cases: [string, Record<string, string>, number, string][] = [
    ["ping", { REDISCLI_AUTH: "made-up" }, 0, "PONG"],
    ["--no-auth-warning --pass made-up flushall", {}, 0, "ERR unknown command"],
    ["ping", {}, 0, "NOAUTH"],
    ["-e ping", {}, 1, "NOAUTH"],
    ["ping", { VALKEYCLI_AUTH: "other" }, 0, "WRONGPASS"],
    [`-u redis://127.0.0.1:${freePort()} ping`, {}, 1, "cannot connect"],
  ];
  try {
    for (const [line, more, status, text] of cases) {
      const place = line.startsWith("-u") ? [] : ["-p", `${server.port}`];
      const words = [join(root, "bin/redis-cli"), ...place, ...line.split(" ")];
      const result = await runProgram(words, { env: { ...variables, ...more } });
      const output = result.stdout + result.stderr;
      expect([line, result.status, output]).toEqual([line, status, expect.stringContaining(text)]);
    }
  } finally {
    await server.stop();
  }
}, 120_000);
