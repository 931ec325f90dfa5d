/**
 * Ports for servers that start later, or that stop and start again.
 *
 * Test files run in several workers at once, and a port is free until its server listens. So each worker has a range of its own.
 * All ranges lie below the ports of outgoing connections, and so do the peer ports 10,000 above them: a client that tries
 * such a port while its server is down may, on loopback, end up connected to itself.
 */

const PORT_MIN = 11_000;
const RANGES = 4;
const RANGE_PORTS = 2500;
/** The end of each range is left for ports that programs derive from their first one. */
const FIRST_PORTS = 1300;

const range = Number(process.env["BUN_TEST_WORKER_ID"] ?? process.pid) % RANGES;
let next = process.pid * 31;

function isFree(port: number): boolean {
  try {
    Bun.listen({ hostname: "127.0.0.1", port, socket: { data() {} } }).stop(true);
    return true;
  } catch {
    return false;
  }
}

/** The first of `count` ports that are free, together with those that lie `offsets` behind each. */
export function freePorts(count: number, offsets: readonly number[] = [10_000]): number {
  for (;;) {
    const first = PORT_MIN + range * RANGE_PORTS + (next % FIRST_PORTS);
    next += count;
    const ports = Array.from({ length: count }, (_, index) => first + index);
    if (ports.every((port) => [0, ...offsets].every((offset) => isFree(port + offset))))
      return first;
  }
}

export function freePort(): number {
  return freePorts(1);
}

/** The option that keeps a benchmark to the end of this worker's range, apart from the ports that it gets from freePort(). */
export const ownPorts = (): string[] => [
  "--port-base",
  `${PORT_MIN + range * RANGE_PORTS + FIRST_PORTS + 100}`,
];
