/** A server with little to do, on epoll and on io_uring: wake-ups and CPU at rest, and the latency of a command after a pause. */
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { median, multiplexedKind, Workspace } from "../harness.ts";

const SETTLE_MS = 2000;
const REST_SECONDS = 4;
const PAUSE_MS = 20;
const PINGS = 100;

/** Nanoseconds that the event loop's thread has run, and how often it got a processor. */
function scheduled(pid: number) {
  const [nanos, , runs] = readFileSync(`/proc/${pid}/schedstat`, "latin1").split(" ").map(Number);
  return { nanos: nanos!, runs: runs! };
}

async function latencyAfterPause(port: number): Promise<number> {
  const socket = connect(port, "127.0.0.1");
  const latencies: number[] = [];
  while (latencies.length < PINGS) {
    await Bun.sleep(PAUSE_MS);
    const startMs = performance.now();
    socket.write("PING\r\n");
    await once(socket, "data");
    latencies.push(performance.now() - startMs);
  }
  socket.destroy();
  return median(latencies);
}

const workspace = await Workspace.open({ parent: tmpdir(), portBase: 27_300, keep: false });
for (const api of ["epoll", "io_uring"]) {
  const server = await workspace.start(multiplexedKind(api), {
    fsync: "always",
    maxmemory: "512mb",
  });
  const latencyMs = await latencyAfterPause(server.port);
  await Bun.sleep(SETTLE_MS);
  const before = scheduled(server.pid);
  await Bun.sleep(REST_SECONDS * 1000);
  const after = scheduled(server.pid);
  const wakeUps = Math.round((after.runs - before.runs) / REST_SECONDS);
  const percent = (100 * (after.nanos - before.nanos)) / 1e9 / REST_SECONDS;
  console.log(
    `${api}: ${wakeUps} wake-ups a second, ${percent.toFixed(2)} % of a core; PING after a pause ${latencyMs.toFixed(2)} ms`,
  );
  await server.stop();
}
workspace.close();
