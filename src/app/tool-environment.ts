/** Gives the tools access to this process: terminal, clock, history and signals (tools/environment.ts). */
import { homedir } from "node:os";
import { join } from "node:path";
import { SystemClock } from "../base/clock.ts";
import { DiskFileSystem } from "../base/disk/file-system.ts";
import { LineFile } from "../base/disk/line-file.ts";
import { LocalSystem } from "../base/process/local-system.ts";
import { checkZookeeperAddress } from "../cluster/coordination/zookeeper-address.ts";
import type { RecoveryEnvironment } from "../tools/cluster/recover-command.ts";
import type { SetupEnvironment } from "../tools/setup/setup-commands.ts";

const HISTORY_NAME = ".dkv_history";
const HISTORY_LINES_MAX = 1000;

export interface ProcessParts {
  readonly command: string;
  readonly variables: Readonly<Record<string, string | undefined>>;
  random(): number;
}

export function toolEnvironment({
  command,
  variables,
  random,
}: ProcessParts): RecoveryEnvironment & SetupEnvironment {
  const historyPath = variables["DKV_CLI_HISTORY"] ?? join(homedir(), HISTORY_NAME);
  const environment: RecoveryEnvironment & SetupEnvironment = {
    command,
    variables,
    random,
    clock: new SystemClock(),
    fileSystem: new DiskFileSystem(),
    system: new LocalSystem(),
    checkZookeeperAddress,
    stdin: process.stdin,
    stdout: process.stdout,
    stderr: process.stderr,
    history: new LineFile(historyPath, HISTORY_LINES_MAX),
    onInterrupt(action) {
      process.on("SIGINT", action);
      return () => process.off("SIGINT", action);
    },
    onStop(action) {
      process.on("SIGINT", action).on("SIGTERM", action);
      return () => process.off("SIGINT", action).off("SIGTERM", action);
    },
    async checkIndexes(indexes, meet) {
      const { indexEntries } = await import("../migration/load/index-entries.ts");
      indexEntries(indexes, Math.floor(environment.clock.wallMs()), meet);
    },
    checkMachine: async (folder, system) =>
      (await import("./machine/check-machine.ts")).checkMachine(
        folder,
        system,
        environment.clock,
        environment.fileSystem,
      ),
    checkZooCfg: async (path, content) =>
      (await import("./machine/zookeeper-settings.ts")).checkZooCfg(path, content, environment),
    runRescueStep: async (request, scratch) =>
      (await import("./machine/rescue-step.ts")).runRescueStep(request, scratch, environment),
    // Loaded only now: no other tool needs ZooKeeper's client.
    recover: async (flags) =>
      (await import("./recover/recover-run.ts")).runRecovery(flags, environment),
  };
  return environment;
}
