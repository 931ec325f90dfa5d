/**
 * Reserves TCP ports for servers that listen later, and again after a kill.
 *
 * Two kinds of process could take such a port meanwhile. The kernel gives out ports for `listen(0)` and for outgoing
 * connections, so reserved ports are outside its range. Another supervisor could choose the same number, so each holds the UDP
 * port of that number as a lock. The kernel releases the lock when its process ends.
 */
import { existsSync, readFileSync } from "node:fs";

export const HOST = "127.0.0.1";

const KERNEL_RANGE_FILE = "/proc/sys/net/ipv4/ip_local_port_range";
const PORT_END = 65_536;
const RANGE_PORTS_MIN = 2000;
/** Below the default ranges of Linux and macOS. */
const LOW_RANGE = { start: 20_000, end: 32_768 };

const locks: Bun.udp.Socket<"buffer">[] = [];

/** Prefers the ports above the kernel's range, which few programs are configured to use. */
function findRange(): { start: number; end: number } {
  if (!existsSync(KERNEL_RANGE_FILE)) return LOW_RANGE;
  const start = Number(readFileSync(KERNEL_RANGE_FILE, "utf8").split(/\s+/)[1]) + 1;
  return PORT_END - start >= RANGE_PORTS_MIN ? { start, end: PORT_END } : LOW_RANGE;
}

async function tryReserve(port: number): Promise<boolean> {
  let lock: Bun.udp.Socket<"buffer"> | undefined;
  try {
    lock = await Bun.udpSocket({ hostname: HOST, port });
    lock.unref();
    Bun.listen({ hostname: HOST, port, exclusive: true, socket: { data() {} } }).stop(true);
    locks.push(lock);
    return true;
  } catch (error) {
    lock?.close();
    if ((error as NodeJS.ErrnoException).code === "EADDRINUSE") return false;
    throw error;
  }
}

/** Resolves with a free port, which stays reserved until this process ends. The search begins at `fraction` of the range. */
export async function reservePort(fraction = Math.random()): Promise<number> {
  const { start, end } = findRange();
  const count = end - start;
  for (let step = 0; step < count; step++) {
    const port = start + ((Math.floor(fraction * count) + step) % count);
    if (await tryReserve(port)) return port;
  }
  throw new Error(`no port from ${start} to ${end - 1} is free: stop servers that are not needed`);
}

export async function isListening(port: number): Promise<boolean> {
  try {
    const socket = await Bun.connect({ hostname: HOST, port, socket: { data: () => {} } });
    socket.end();
    return true;
  } catch {
    return false;
  }
}
