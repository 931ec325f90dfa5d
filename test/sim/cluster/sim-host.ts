/** The machine under a simulated server, as far as it asks: the same in every run, whatever this one is. */

import type { ProcessMemory } from "../../../src/base/memory/process-memory.ts";
import type { Host } from "../../../src/base/process/host.ts";

const GIB = 1024 ** 3;

export function simHost(bootId: string): Host {
  return {
    ...{ pid: 1, system: "simulated", memoryBytes: GIB, openFilesMax: Number.POSITIVE_INFINITY },
    ...{ executable: "dkv", runtime: "simulated", bootId, addresses: [] },
    cpu: () => ({ userMicros: 0, systemMicros: 0, mainUserMicros: 0, mainSystemMicros: 0 }),
  };
}

export const SIM_MEMORY: ProcessMemory = {
  read: () => ({ residentBytes: 0, allocatedBytes: 0, heapUsedBytes: 0 }),
  residentBytes: () => 0,
  collectYoung: () => undefined,
  collect: () => undefined,
};
