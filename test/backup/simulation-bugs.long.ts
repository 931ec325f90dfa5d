/** The scenario "backup" finds what is planted into copies of the source. */
import { expect, test } from "bun:test";
import { backupScenario } from "../sim/cluster/cluster-scenario.ts";
import type { ClusterSwarm } from "../sim/cluster/cluster-swarm.ts";
import type { ClusterBug } from "../sim/cluster/planted-bugs.ts";
import { importWithBug, isFound } from "../sim/planted-source.ts";

const PLANTED_SEEDS_MAX = 100;
const TIMEOUT_MS = 24 * 3_600_000;

interface BackupBug extends ClusterBug {
  /** A `seen` is false only if a round meets the fault; a gap needs a flush between two rounds. */
  readonly intervalMs: number;
  readonly clients: Partial<ClusterSwarm["clients"]>;
  readonly clocks?: Partial<ClusterSwarm>;
}

const BUGS: readonly BackupBug[] = [
  {
    name: "a writer stores seen without its quorum",
    seed: 7,
    file: "src/backup/archiver/term.ts",
    correct: `    if (!(await this.source.isStillWriter()))
      throw new Superseded("this node cannot confirm that it is still the primary");
  }

  /** Resolves when the frames up to \`index\` are committed and synced. */
  async settle(index: number): Promise<void> {`,
    wrong: `}
  async settle(index: number): Promise<void> {
    if (!this.store.hasRecordsAfter(this.store.linkAt(this.keptIndex) ?? ({} as never))) return;`,
    theme: "cut off",
    intervalMs: 100,
    // The writer has to be idle when it is cut off, and its clock ahead of its successor's.
    clients: { valueBytes: 16, count: 2, thinkMicros: 500_000 },
    clocks: { wallOffsetMs: 5000, areClocksRight: false },
    shownBy: /false seen|has a gap/,
  },
  {
    name: "replicas do not keep the log that is not archived",
    seed: 6,
    file: "src/cluster/member/archive-notices.ts",
    correct: "archive.noteArchived(archivedIndex);",
    wrong: "archive.noteArchived(Number.MAX_SAFE_INTEGER);",
    theme: "handover",
    intervalMs: 5000,
    clients: { valueBytes: 100_000 },
    shownBy: /has a gap/,
  },
];

for (const bug of BUGS) {
  test(
    `the simulation finds: ${bug.name}`,
    async () => {
      const planted = await importWithBug(bug, "test/sim/cluster/cluster-scenario.ts");
      const scenario = (planted as { backupScenario: typeof backupScenario }).backupScenario;
      const { intervalMs, clients, clocks } = bug;
      const adjust = (swarm: ClusterSwarm): ClusterSwarm => ({
        ...swarm,
        ...clocks,
        backup: { ...swarm.backup!, intervalMs, logBytesMax: Infinity, delayMicros: 1000 },
        clients: { ...swarm.clients, ...clients },
      });
      const run = (seed: number) => scenario(bug.theme, adjust).run(seed);
      expect(() => backupScenario(bug.theme, adjust).run(bug.seed!)).not.toThrow();
      expect(await isFound(bug, PLANTED_SEEDS_MAX, run)).toBe(true);
    },
    TIMEOUT_MS,
  );
}
