/**
 * Three real nodes on one disk, at the default timeouts. The exit status is 1 if a promise is broken.
 *
 *     bun test/slow-disks/main.ts hang             calls of the primary hang: writes must continue within 5 s
 *     bun test/slow-disks/main.ts block            a slow sync, then a write that blocks the loop: the primary must stay
 *     bun test/slow-disks/main.ts load [minutes]   other programs load the disk: the primary must stay
 */
import { randomBytes } from "node:crypto";
import { readdirSync } from "node:fs";
import { type ClusterProcess, DkvCluster } from "../support/dkv-cluster.ts";
import { whileHanging } from "../support/hanging-calls.ts";

const FLAGS = ["--cluster-writer-timeout", "700", "--cluster-zookeeper-session-timeout", "10000"];
const VALUE = randomBytes(75_000).toString("base64");
const KEYS = 2000;
const GAP_MS_MAX = 5000;
/** Long enough for a stall, even if the writes do not fill the memory. */
const HANG_MS = 35_000;
const SETTLE_MS = 12_000;
const HANGS = [
  { name: "all syncs", call: "fdatasync", hasLoop: true },
  { name: "all writes", call: "pwrite64", hasLoop: true },
  { name: "writes of flushes", call: "pwrite64", hasLoop: false },
];
/** Between one writer timeout and three. */
const BLOCK_MS = 1400;
const LOADERS = 4;
const LOAD_FLAGS = ["bs=16M", "count=16", "oflag=direct", "conv=fsync", "status=none"];

async function withCluster(
  run: (writer: ClusterProcess, replica: ClusterProcess) => Promise<boolean>,
): Promise<void> {
  const cluster = await DkvCluster.start({ sets: 1, nodesPerSet: 3, writeQuorum: 2, flags: FLAGS });
  try {
    await write(cluster.nodes[0]!, SETTLE_MS, 100);
    const writer = await cluster.writerOf("key");
    if (!(await run(writer, cluster.nodes.find((node) => node !== writer)!))) process.exitCode = 1;
  } finally {
    await cluster.stop();
  }
}

/** Sends one write at a time, and the next one after 250 ms without a reply. `gapMs` is the longest time without an acknowledgement. */
async function write(node: ClusterProcess, durationMs: number, pauseMs: number) {
  let [count, gapMs, lastMs] = [0, 0, performance.now()];
  const note = (reply: unknown) => {
    if (reply !== "OK") return;
    count++;
    gapMs = Math.max(gapMs, performance.now() - lastMs);
    lastMs = performance.now();
  };
  for (const endMs = lastMs + durationMs; performance.now() < endMs; await Bun.sleep(pauseMs))
    await Promise.race([node.ask("SET", `key:${count % KEYS}`, VALUE).then(note), Bun.sleep(250)]);
  return { count, gapMs: Math.round(Math.max(gapMs, performance.now() - lastMs)) };
}

const isWriter = async (node: ClusterProcess) => `${await node.ask("ROLE")}`.startsWith("master");
const stepDownsOf = ({ output }: ClusterProcess) =>
  output.split("not the primary any more").length - 1;

async function hang(): Promise<void> {
  for (const { name, call, hasLoop } of HANGS)
    await withCluster(async (writer, replica) => {
      const threads = readdirSync(`/proc/${writer.pid}/task`).filter(
        (id) => hasLoop || id !== `${writer.pid}`,
      );
      const { count, gapMs } = await whileHanging(threads, call, () => write(replica, HANG_MS, 5));
      await Bun.sleep(1000);
      const isReplaced = !(await isWriter(writer));
      const hasHandedOver = writer.output.includes("the disk does not answer");
      console.log(name, JSON.stringify({ count, gapMs, isReplaced, hasHandedOver }));
      return isReplaced && gapMs <= GAP_MS_MAX;
    });
}

function block(): Promise<void> {
  return withCluster(async (writer) => {
    const earlier = stepDownsOf(writer);
    const threads = readdirSync(`/proc/${writer.pid}/task`);
    await whileHanging(threads, "fdatasync", () => write(writer, BLOCK_MS, 5));
    await whileHanging([`${writer.pid}`], "pwrite64", () => write(writer, BLOCK_MS, 5));
    const { count } = await write(writer, BLOCK_MS, 5);
    const stepDowns = stepDownsOf(writer) - earlier;
    console.log(JSON.stringify({ count, stepDowns }));
    return count > 0 && stepDowns === 0;
  });
}

function load(durationMs: number): Promise<void> {
  return withCluster(async (writer) => {
    const endMs = performance.now() + durationMs;
    const earlier = stepDownsOf(writer);
    let [loadMegabytes, loadCpuSeconds] = [0, 0];
    const loaders = Array.from({ length: LOADERS }, async (_, at) => {
      while (performance.now() < endMs) {
        const beganMs = performance.now();
        const dd = Bun.spawn([
          "dd",
          "if=/dev/zero",
          `of=${writer.directory}.load-${at}`,
          ...LOAD_FLAGS,
        ]);
        if ((await dd.exited) !== 0) throw new Error("dd has failed");
        const cpuMs = Number(dd.resourceUsage()!.cpuTime.total) / 1000;
        loadMegabytes += 256;
        loadCpuSeconds += cpuMs / 1000;
        // Together they take at most a quarter of a core.
        await Bun.sleep(Math.max(0, beganMs + 4 * LOADERS * cpuMs - performance.now()));
      }
    });
    const [{ count, gapMs }] = await Promise.all([write(writer, durationMs, 100), ...loaders]);
    const stepDowns = stepDownsOf(writer) - earlier;
    const hasHandedOver = writer.output.includes("the disk does not answer");
    console.log(
      JSON.stringify({ count, gapMs, stepDowns, hasHandedOver, loadMegabytes, loadCpuSeconds }),
    );
    // A stall of the event loop names its cause, which may be a lack of CPU.
    if (stepDowns > 0)
      console.log(
        writer.output
          .match(/^.*(loop stalled|not the primary any more).*$/gm)!
          .slice(0, 20)
          .join("\n"),
      );
    return count > 0 && stepDowns === 0 && (await isWriter(writer));
  });
}

const [mode, minutes = "20"] = process.argv.slice(2);
if (mode === "hang") await hang();
else if (mode === "block") await block();
else if (mode === "load" && Number(minutes) > 0) await load(60_000 * Number(minutes));
else throw new Error("usage: main.ts hang | block | load [minutes]");
