/**
 * What a backup to a directory costs:
 *
 *     load        SET at pipeline 16 without a backup, with one, and while bases are taken (backup-load.ts)
 *     size        the time of a base and of a restore, beside a plain copy (backup-size.ts)
 *     increment   the growth of the repository by an hour's writes, beside their compressed log
 */

import {
  benchmarkCommand,
  type CommonFlags,
  commonOptions,
  count,
  exitAfter,
  sizeBytes,
  sizeOf,
  words,
} from "../command.ts";
import { Workspace } from "../harness.ts";
import { type BudgetCheck, printBudgets, saveResults } from "../report.ts";
import type { BackupOptions } from "./archiving-server.ts";
import { measureLoad } from "./backup-load.ts";
import { measureSize } from "./backup-size.ts";

const BACKUP_PARTS = ["load", "size", "increment"] as const;

/** Returns the number of missed budgets. */
async function backup(options: BackupOptions): Promise<number> {
  const workspace = await Workspace.open(options);
  const budgets: BudgetCheck[] = [];
  const has = (part: string) => options.only.includes(part);
  const load = has("load") ? await measureLoad(workspace, options, budgets) : undefined;
  const needsData = has("size") || has("increment");
  const size = needsData ? await measureSize(workspace, options, budgets) : undefined;
  const { busyCoresBefore } = workspace;
  await saveResults(
    { benchmark: "backup", busyCoresBefore, settings: { ...options }, budgets, load, ...size },
    { path: options.out, isLocal: options.isLocal },
  );
  return printBudgets(budgets);
}

const BACKUP_SIZES = {
  full: { rounds: 3, seconds: 20, keyspace: 1_000_000, size: "5gb", writeRate: 1000 },
  quick: { rounds: 2, seconds: 12, keyspace: 1_000_000, size: "512mb", writeRate: 200 },
  smoke: { rounds: 1, seconds: 1, keyspace: 5000, size: "40mb", writeRate: 5 },
};

interface BackupFlags extends CommonFlags {
  only: string[];
  rounds?: number;
  seconds?: number;
  keyspace?: number;
  size?: string;
  writeRate?: number;
  key: boolean;
}

export const backupCommand = benchmarkCommand("backup")
  .description("SET with a backup; a base and a restore beside a plain copy; an hour's increment")
  .option("--only <parts>", `of ${BACKUP_PARTS.join(",")}`, words(BACKUP_PARTS), [...BACKUP_PARTS])
  .option("--rounds <n>", "alternating rounds of load; medians are reported", count)
  .option("--seconds <n>", "length of a round", count)
  .option("--keyspace <n>", "number of keys of load", count)
  .option("--size <size>", "data for size and increment; the disk needs three times as much")
  .option("--write-rate <n>", "SETs a second in the hour of increment", count)
  .option("--no-key", "do not encrypt the repository")
  .action(
    exitAfter((flags: BackupFlags) => {
      const { only, rounds, seconds, keyspace, size, writeRate } = {
        ...BACKUP_SIZES[sizeOf(flags)],
        ...flags,
      };
      const parts = { only, rounds, seconds, keyspace, writesPerSecond: writeRate };
      return backup({
        ...commonOptions(flags),
        ...parts,
        dataBytes: sizeBytes(size),
        isEncrypted: flags.key,
      });
    }),
  );
