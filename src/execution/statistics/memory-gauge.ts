/** Memory of the process now, at its start and at its peak, for INFO memory and the metrics. */
import type { MemoryReading, ProcessMemory } from "../../base/memory/process-memory.ts";

export class MemoryGauge {
  readonly #source: ProcessMemory;
  /** Memory at the start of the server. */
  readonly startupBytes: number;
  peakBytes = 0;

  constructor(source: ProcessMemory) {
    this.#source = source;
    this.startupBytes = this.read().allocatedBytes;
  }

  /** Reads the memory now and updates the peak. The server calls it every second, so that no long peak is missed. */
  read(): MemoryReading {
    const reading = this.#source.read();
    if (reading.allocatedBytes > this.peakBytes) this.peakBytes = reading.allocatedBytes;
    return reading;
  }

  /** Returns the resident memory alone, which costs far less than read(). */
  residentBytes(): number {
    return this.#source.residentBytes();
  }
}
