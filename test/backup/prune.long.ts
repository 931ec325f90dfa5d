/** A real server writes and sends bases to a directory, while prunes, verifies and restores of its oldest moment run beside it. */
import { expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { openObjects } from "../../src/backup/objects/open-objects.ts";
import { pointAt, type RestorableSpan, readCatalog } from "../../src/backup/repository/catalog.ts";
import { holdHistory } from "../../src/backup/repository/hold.ts";
import { Repository } from "../../src/backup/repository/repository.ts";
import { verifyHistory } from "../../src/backup/repository/verify.ts";
import { restoreSet } from "../../src/backup/restore/restore-set.ts";
import { pruneHistory } from "../../src/backup/retention/prune.ts";
import { SystemClock } from "../../src/base/clock.ts";
import { DiskFileSystem } from "../../src/base/disk/file-system.ts";
import { checkDirectory } from "../../src/store/check/check-directory.ts";
import { DkvProcess } from "../support/dkv-process.ts";
import { askText, askValue, RawConnection } from "../support/raw-connection.ts";

const PRUNED_BASES_MIN = 12;
const RESTORES_MIN = 5;
const WRITES_MAX = 4000;

test("every listed moment restores, beside bases and two prunes", async () => {
  const root = mkdtempSync(join(tmpdir(), "dkv-prune-"));
  const path = join(root, "repository");
  const clock = new SystemClock();
  const fileSystem = new DiskFileSystem();
  const objects = openObjects({ kind: "directory", path }, { clock, random: Math.random });
  const server = await DkvProcess.start({
    directory: join(root, "data"),
    arguments: ["--backup-to", path, "--backup-interval", "50ms", "--backup-keep", "forever"],
  });
  try {
    const writer = await RawConnection.open(server.port);
    const admin = await RawConnection.open(server.port);
    await askValue(admin, "SAVE");
    const repository = await Repository.open({ objects, random: randomBytes });
    const history = (await repository.historyIds())[0]!;
    const spansNow = async () => (await readCatalog(repository, history))[0]!.spans;

    // Each write adds a key, so their number tells the moment.
    const sentMs: number[] = [];
    const answeredMs: number[] = [];
    const restore = async (span: RestorableSpan, timeMs: number) => {
      const directory = mkdtempSync(join(root, "restored-"));
      await restoreSet(repository, await pointAt(repository, span, timeMs), {
        fileSystem,
        directory,
      });
      const { damage, keys } = checkDirectory({ fileSystem, directory, onProgress: () => {} });
      rmSync(directory, { recursive: true });
      expect(damage).toEqual([]);
      expect(keys!.total).toBeGreaterThanOrEqual(answeredMs.filter((ms) => ms < timeMs).length);
      expect(keys!.total).toBeLessThanOrEqual(sentMs.filter((ms) => ms <= timeMs).length);
    };

    let prunedBases = 0;
    let prunedBefore = 0;
    let restores = 0;
    let hasFailed = false;
    const repeat = async (pauseMs: number, step: () => Promise<void>) => {
      try {
        while (!hasFailed && (prunedBases < PRUNED_BASES_MIN || restores < RESTORES_MIN)) {
          await step();
          await Bun.sleep(pauseMs);
        }
      } catch (error) {
        hasFailed = true;
        throw error;
      }
    };
    const pruning = new Set<Promise<unknown>>();
    const prune = async () => {
      const run = pruneHistory(repository, history, { nowMs: Date.now(), keepMs: 1000 });
      pruning.add(run);
      const result = await run.finally(() => pruning.delete(run));
      expect(result.problems).toEqual([]);
      prunedBases += result.bases;
    };
    await Promise.all([
      repeat(5, async () => {
        if (sentMs.length === WRITES_MAX) return;
        sentMs.push(Date.now());
        await askValue(writer, "SET", `key:${sentMs.length}`, randomBytes(8000).toString("hex"));
        answeredMs.push(Date.now());
      }),
      repeat(100, async () => {
        await askText(admin, "BGSAVE", "BASE");
        while ((await askText(admin, "INFO", "persistence")).includes("rdb_bgsave_in_progress:1"))
          await Bun.sleep(20);
      }),
      repeat(70, prune),
      repeat(110, prune),
      repeat(200, async () => {
        expect(await verifyHistory(repository, history, { isQuick: true })).toEqual([]);
      }),
      repeat(100, async () => {
        // Holds without a pause would keep prune away for ever.
        if (prunedBases === prunedBefore) return;
        const hold = await holdHistory(repository, history, clock);
        // A prune that is under way may still delete the oldest base.
        await Promise.all(pruning);
        const [span] = await spansNow();
        await restore(span!, span!.fromMs);
        await hold.release();
        restores++;
        prunedBefore = prunedBases;
      }),
    ]);

    await askValue(admin, "SAVE");
    const spans = await spansNow();
    expect(spans).toHaveLength(1);
    for (const { takenMs } of spans[0]!.bases) await restore(spans[0]!, takenMs);
    await restore(spans[0]!, spans[0]!.untilMs);
    expect(await verifyHistory(repository, history)).toEqual([]);
    expect(await askText(admin, "INFO", "persistence")).toContain("backup_failures:0");
  } finally {
    await server.kill();
    objects.close();
    rmSync(root, { recursive: true, force: true });
  }
}, 300_000);
