/** A replica's rehearsal, within this process. */
import { expect, mock, spyOn, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { rehearse } from "../../../src/app/warm-up/rehearsal.ts";
import { ScratchClients } from "../../../src/app/warm-up/scratch-clients.ts";
import { SystemClock, sleep, type Timer } from "../../../src/base/clock.ts";
import { AnonymousFiles } from "../../../src/base/disk/anonymous-files.ts";
import { DiskError } from "../../../src/base/errors.ts";
import { lookAtPassing, watchPassing } from "../../../src/base/memory/passing-buffer.ts";
import { SystemProcessMemory } from "../../../src/base/memory/process-memory.ts";
import { SystemHost } from "../../../src/base/process/host.ts";
import type { ClusterMode } from "../../../src/cluster/coordination/documents.ts";
import { Config } from "../../../src/config/config.ts";
import { until } from "../../support/dkv-cluster.ts";

/** Knows where each of its repeating timers was started. */
class ListingClock extends SystemClock {
  readonly running = new Set<Error>();

  override every(intervalMs: number, action: () => void): Timer {
    const timer = super.every(intervalMs, action);
    const origin = new Error("a timer runs");
    this.running.add(origin);
    return {
      cancel: () => {
        this.running.delete(origin);
        timer.cancel();
      },
    };
  }
}

function openCount(kinds = /dkv-scratch|socket:/g): number {
  const links = Bun.spawnSync(["ls", "-l", `/proc/${process.pid}/fd`]).stdout.toString();
  return links.match(kinds)?.length ?? 0;
}

function sharedParts() {
  return {
    clock: new ListingClock(),
    config: Config.load({ argv: ["--appendfsync", "always"], environment: {} }),
    host: new SystemHost(),
    processMemory: new SystemProcessMemory(),
    random: randomBytes,
  };
}

/** Returns the servers that have had clients, once nothing is left of them. */
async function rehearseRounds(mode: ClusterMode, roundCount: number) {
  using listen = spyOn(Bun, "listen");
  using connect = spyOn(ScratchClients.prototype, "connect");
  using exchange = spyOn(ScratchClients.prototype, "exchange");
  const shared = sharedParts();
  const { clock } = shared;
  const realKeeper = mock();
  watchPassing(realKeeper);
  const before = openCount();
  const mayContinue = async () => {
    await sleep(clock, 1);
    return exchange.mock.calls.length < roundCount;
  };
  await rehearse(shared, mayContinue, mode);
  await until(
    "no timer, file or socket is left",
    async () => clock.running.size === 0 && openCount() <= before,
    () => [...clock.running].map(({ stack }) => stack).join("\n"),
  );
  expect(listen).not.toHaveBeenCalled();
  realKeeper.mockClear();
  lookAtPassing();
  watchPassing(undefined);
  expect(realKeeper).toHaveBeenCalled();
  return connect.mock.calls.map(([server]) => server);
}

test.each(["plain", "sharded"] as const)(
  "a %s scratch set changes its writer, forwards commands, and leaves nothing",
  async (mode) => {
    const contexts = (await rehearseRounds(mode, 140)).map(({ context }) => context);
    expect(new Set(contexts).size).toBe(3);
    expect(contexts.some(({ cluster }) => cluster!.router.counts.forwards > 0)).toBe(true);
  },
);

test.each([0, 1])("a rehearsal that ends after %d rounds leaves nothing", async (count) => {
  expect(new Set(await rehearseRounds("plain", count)).size).toBe(2 * count);
});

function refuseFile(path: string): never {
  throw new DiskError("too many open files", { path });
}

test("a scratch node that cannot start leaves no timer", async () => {
  using _open = spyOn(AnonymousFiles.prototype, "open").mockImplementation(refuseFile);
  const shared = sharedParts();
  await expect(rehearse(shared, async () => true, "plain")).rejects.toThrow("too many");
  expect(shared.clock.running.size).toBe(0);
});

test("a scratch set that gets no more files closes its sockets", async () => {
  using open = spyOn(AnonymousFiles.prototype, "open");
  using exchange = spyOn(ScratchClients.prototype, "exchange");
  const shared = sharedParts();
  const before = openCount(/socket:/g);
  const mayContinue = async () => {
    await sleep(shared.clock, 1);
    if (exchange.mock.calls.length === 0) return true;
    open.mockImplementation(refuseFile);
    return false;
  };
  await expect(rehearse(shared, mayContinue, "plain")).rejects.toThrow("too many");
  await until("no socket is left", async () => openCount(/socket:/g) <= before);
});
