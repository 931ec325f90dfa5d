/** What the parts of the benchmark share: their options, and a server with a repository in the workspace. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { command, info } from "../client.ts";
import {
  type ContenderOptions,
  type ServerKind,
  type ServerProcess,
  Violation,
  type Workspace,
} from "../harness.ts";

export interface BackupOptions extends ContenderOptions {
  only: readonly string[];
  keyspace: number;
  dataBytes: number;
  writesPerSecond: number;
  /** Whether the repository has a key. */
  isEncrypted: boolean;
}

export interface RepositoryPlace {
  readonly path: string;
  /** Undefined: the objects are not encrypted. */
  readonly keyFile: string | undefined;
}

export function repositoryIn({ root }: Workspace, name: string, hasKey: boolean): RepositoryPlace {
  const path = join(root, name);
  if (!hasKey) return { path, keyFile: undefined };
  const key = crypto.getRandomValues(Buffer.alloc(32)).toString("hex");
  writeFileSync(`${path}.key`, key, { mode: 0o600 });
  return { path, keyFile: `${path}.key` };
}

export function keyFlags(flag: string, { keyFile }: RepositoryPlace): string[] {
  return keyFile === undefined ? [] : [flag, keyFile];
}

export function archivingKind(
  kind: ServerKind,
  repository: RepositoryPlace,
  ...flags: string[]
): ServerKind {
  const added = [
    "--backup-to",
    repository.path,
    ...keyFlags("--backup-key-file", repository),
    ...flags,
  ];
  return {
    ...kind,
    name: `${kind.name}-backup`,
    commandLine: (launch) => [...kind.commandLine(launch), ...added],
  };
}

/** Returns the number in the field `backup_<name>` of INFO. */
export async function backupField({ port }: ServerProcess, name: string): Promise<number> {
  return Number((await info(port, "persistence")).get(`backup_${name}`));
}

/** Resolves when the repository has a new base and all writes. */
export async function takeBase({ port }: ServerProcess): Promise<void> {
  await command(port, "BGSAVE", "BASE");
  for (;;) {
    const fields = await info(port, "persistence");
    if (fields.get("rdb_last_bgsave_status") !== "ok")
      throw new Violation(`the backup has failed: ${fields.get("backup_error") ?? "no answer"}`);
    if (fields.get("rdb_bgsave_in_progress") === "0") return;
    await Bun.sleep(50);
  }
}
