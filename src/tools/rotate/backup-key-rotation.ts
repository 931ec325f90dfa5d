/**
 * The rotation of the backup's key. Nodes and tools try `backup.key.also` beside `backup.key`, and the repository is rekeyed
 * while every folder has both. So the same `--key-file` restores at each instant.
 */
import { join } from "node:path";
import { dateAt } from "../../base/clock.ts";
import type { ClusterFolder, FolderEdits } from "../apply/folder/cluster-folder.ts";
import { PROGRAM } from "../apply/folder/services.ts";
import { backupOptionsOf } from "../apply/machine/shell-session.ts";
import { sessionOf } from "../apply/machine-steps.ts";
import type { Step } from "../apply/procedure.ts";
import { targetOf } from "../setup/machine-files.ts";
import { EXIT_FAILED, ToolError } from "../tool-error.ts";
import type { RotateContext, Rotation } from "./rotation.ts";

const FIRST = "backup.key";
const SECOND = "backup.key.also";
const REKEY_MS = 180_000;

/** Gives the folder itself, and each machine that has a key, these two. */
function withKeys(folder: ClusterFolder, first: string, second?: string): FolderEdits {
  const hosts = folder.machines.filter(({ files }) => files.has(FIRST)).map(({ host }) => host);
  return ["", ...hosts].flatMap((place) => [
    [join(place, FIRST), first] as const,
    [join(place, SECOND), second] as const,
  ]);
}

/** Throws ToolError if the file is missing. */
function keyIn(folder: ClusterFolder, file: string): string {
  const key = folder.text(file)?.replace(/\s/g, "");
  if (key) return `${key}\n`;
  throw new ToolError(`${join(folder.path, file)} is missing`, {
    hint: "Copy it from the folder of a machine.",
  });
}

function requireStart({ folder }: RotateContext): void {
  const nodes = folder.machinesWith("node");
  for (const { host, path, settings, files } of nodes) {
    if (
      !settings.get("backup-to") ||
      settings.get("backup-to") !== nodes[0]!.settings.get("backup-to")
    )
      throw new ToolError(`${path} has no backup-to, or another one than the other machines`, {
        hint: "Give all the same, and run dkv cluster apply.",
      });
    if (settings.get("backup-key-file") !== targetOf(FIRST) || !files.has(FIRST))
      throw new ToolError(`${host} does not take the backup's key from ${join(path, FIRST)}`, {
        hint: "Change a key that is kept elsewhere with dkv backup rekey.",
      });
    if (keyIn(folder, join(host, FIRST)) !== keyIn(folder, FIRST))
      throw new ToolError(`${join(path, FIRST)} differs from ${join(folder.path, FIRST)}`, {
        hint: "Put the key that opens the backup into both.",
      });
    if (files.has(SECOND))
      throw new ToolError(`a rotation would replace ${join(path, SECOND)}`, {
        hint: `Put the key that opens the backup into ${FIRST}, remove this file, and run dkv cluster apply.`,
      });
  }
}

function rekeyStep(context: RotateContext): Step[] {
  const machine = context.folder.machinesWith("node")[0]!;
  const place = machine.settings.get("backup-to")!;
  const options = [...backupOptionsOf(machine.settings), `--new-key-file=${targetOf(FIRST)}`];
  const run = async () => {
    const words = [PROGRAM, "backup", "rekey", ...options, "--", place];
    const outcome = await sessionOf(context, machine).run(words, {
      user: "dkv",
      limitMs: REKEY_MS,
    });
    if (outcome.status !== 0)
      throw new ToolError(`${machine.host}: ${outcome.stderr.trim()}`, {
        hint: "The user dkv has to reach the backup with the settings in dkv.conf alone.",
        exitCode: EXIT_FAILED,
      });
  };
  return [{ title: `${machine.host}: let only the new key open ${place}`, run }];
}

export const BACKUP_KEY: Rotation = {
  name: "backup-key",
  requireStart,
  rounds: [
    {
      title: "nodes get a new key beside the old one",
      edit: ({ folder, site }) =>
        withKeys(folder, keyIn(folder, FIRST), `${site.system.makeSecret()}\n`),
    },
    {
      title: "the new key becomes the backup's",
      edit: ({ folder }) => withKeys(folder, keyIn(folder, SECOND), keyIn(folder, FIRST)),
      after: rekeyStep,
    },
    {
      title: "nodes lose the old key",
      edit: ({ folder }) => [
        ...withKeys(folder, keyIn(folder, FIRST)),
        [SECOND, keyIn(folder, SECOND)],
      ],
    },
  ],
  end({ folder, site }) {
    const day = dateAt(site.clock.wallMs()).toISOString().slice(0, 10);
    let kept = `${FIRST}.until-${day}`;
    for (let count = 2; folder.files.has(kept); count++) kept = `${FIRST}.until-${day}-${count}`;
    return {
      edits: [
        [SECOND, undefined],
        [kept, keyIn(folder, SECOND)],
      ],
      words: [
        `Only ${join(folder.path, FIRST)} opens the backup now, with all its earlier moments. Renew your copies of the folder.`,
        `Copies that were taken of the backup before still need ${join(folder.path, kept)}.`,
      ],
    };
  },
};
