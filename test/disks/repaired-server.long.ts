/** `repair --give-up-blocks` as a process, on a server's directory with a search index, time series and swapped databases. */
import { afterAll, expect, test } from "bun:test";
import * as fs from "node:fs";
import * as os from "node:os";
import { DiskFileSystem } from "../../src/base/disk/file-system.ts";
import { flipBitAt } from "../support/disk-damage.ts";
import { DkvProcess } from "../support/dkv-process.ts";
import { DKV } from "../support/dkv-program.ts";
import { askEach, RawConnection, type ReplyValue } from "../support/raw-connection.ts";

const COUNT = 400;
const root = fs.mkdtempSync(`${os.tmpdir()}/dkv-blocks-`);
const directory = `${root}/data`;
afterAll(() => fs.rmSync(root, { recursive: true }));

function run(tool: string, ...flags: string[]) {
  const child = Bun.spawnSync([...DKV, tool, directory, ...flags], { timeout: 120_000 });
  return { status: child.exitCode, text: `${child.stdout}${child.stderr}` };
}

type Ask = (...requests: string[]) => Promise<ReplyValue[]>;

async function withServer<T>(work: (ask: Ask) => Promise<T>): Promise<T> {
  fs.mkdirSync(directory, { recursive: true });
  const server = await DkvProcess.start({ directory, arguments: ["--engine-compression", "none"] });
  try {
    const connection = await RawConnection.open(server.port);
    return await work((...requests) =>
      askEach(
        connection,
        requests.map((each) => each.split(" ")),
      ),
    );
  } finally {
    await server.terminate();
  }
}

/** Flips a bit in the first occurrence of a text in each table. */
function spoil(text: string): void {
  for (const path of fs.globSync(`${directory}/tables/*.table`)) {
    const offset = fs.readFileSync(path).indexOf(text);
    if (offset >= 0) flipBitAt(new DiskFileSystem(), path, offset);
  }
}

const each = (make: (at: number) => string) => Array.from({ length: COUNT }, (_, at) => make(at));

test("search follows the deletions, and the index of labels is built again", async () => {
  await withServer(async (ask) => {
    await ask(
      "FT.CREATE docs PREFIX 1 doc: SCHEMA n NUMERIC",
      ...each((at) => `HSET doc:${at} n ${at} x <${at}>`),
    );
    await ask("SELECT 1", ...each((at) => `TS.CREATE series:${at} LABELS kind all name room${at}`));
    await ask(
      "SELECT 0",
      "FT.CREATE words PREFIX 1 word: SCHEMA t TEXT",
      ...each((at) => `HSET word:${at} t ZEBRA${at}`),
    );
    await ask("SELECT 2", `SET long <long>${"x".repeat(100_000)}`, "SWAPDB 2 3", "COMPACT");
    while (/compact_in_progress:1/.test(`${await ask("INFO everything")}`)) await Bun.sleep(50);
  });
  for (const text of ["<300>", "<long>", "zebra300", "name=room300"]) spoil(text);
  expect(run("repair", "--give-up-blocks", "--yes")).toEqual({
    status: 2,
    text: expect.stringContaining("FT.DROPINDEX"),
  });
  const before = await withServer(async (ask) => {
    expect(await ask("FT.DROPINDEX words", "ACL SETUSER app on")).toEqual(["OK", "OK"]);
    flipBitAt(new DiskFileSystem(), `${directory}/USERS`, 40);
    await ask("SCRUB", ...each((at) => `SET word:${at} replaced`));
    while (/scrub_requested:1/.test(`${await ask("INFO everything")}`)) await Bun.sleep(50);
    const documents = await ask(...each((at) => `HGET doc:${at} n`));
    expect(
      JSON.stringify(
        await ask(
          "SELECT 1",
          "TS.QUERYINDEX name=room300",
          "TS.ALTER series:300 LABELS kind all name room300 a b",
        ),
      ),
    ).toContain("damaged");
    return documents.map((reply) =>
      typeof reply === "string" && /^\d+$/.test(reply) ? reply : null,
    );
  });
  const keptCount = before.filter((reply) => reply !== null).length;
  expect(run("repair", "--yes")).toEqual({
    status: 0,
    text: expect.stringContaining("--give-up-blocks"),
  });
  const listed = run("repair", "--give-up-blocks", "--all");
  expect(listed.status).toBe(1);
  for (const text of [
    `deletes: ${COUNT - keptCount + 1}\n`,
    'db 0   "doc:300"',
    'db 3   "long"',
    "labels is built again",
  ])
    expect(listed.text).toContain(text);
  expect(run("repair", "--give-up-blocks", "--yes")).toMatchObject({ status: 0 });
  expect(run("check")).toMatchObject({ status: 0 });
  await withServer(async (ask) => {
    expect(await ask(...each((at) => `HGET doc:${at} n`))).toEqual(before);
    expect(await ask("DBSIZE", "FT.SEARCH docs * LIMIT 0 0")).toEqual([
      keptCount + COUNT,
      [keptCount],
    ]);
    expect((await ask("SELECT 1", "TS.QUERYINDEX kind=all"))[1]).toHaveLength(COUNT);
    expect(`${await ask("INFO everything")}`).toContain("disk_health:sound");
  });
}, 300_000);
