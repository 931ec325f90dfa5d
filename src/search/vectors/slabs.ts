/**
 * The memory of the caches of vector fields: slabs of the kernels' memory. Each one is counted, and gives way, by itself.
 * WebAssembly memory cannot shrink. So a free slab keeps its address, and returns its pages to the system.
 */
import type { DerivedCache } from "../../base/memory/derived-memory.ts";
import { releasePages } from "../../base/memory/memory-pages.ts";
import type { CacheHost } from "../shared/cache-host.ts";
import { Area, growMemory, kernels } from "./kernels.ts";

/** The least that releasePages() takes. The address of a slab is a multiple of it. */
export const SLAB_BYTES = 128 * 1024;
/** Addresses are positive 32-bit integers. */
const END_MAX = 2 ** 31 - SLAB_BYTES;
const GROWTH_SHARE = 1 / 4;

type SlabHost = Pick<CacheHost, "memory" | "mayFill">;

const freeAddresses: number[] = [];
let end = Math.ceil(Area.END / SLAB_BYTES) * SLAB_BYTES;

/** Returns false if no address is free, and the memory cannot grow. */
function provideAddress(): boolean {
  if (freeAddresses.length > 0) return true;
  const { length } = kernels().bytes;
  if (end === END_MAX) return false;
  if (end + SLAB_BYTES > length && !growMemory(Math.min(length * GROWTH_SHARE, END_MAX - length)))
    return false;
  freeAddresses.push(end);
  end += SLAB_BYTES;
  return true;
}

/** The slabs of one cache. They share the time of its last use. */
export class Slabs {
  /** The number of slabs that have gone so far. */
  lostCount = 0;
  readonly #host: SlabHost;
  readonly #lesser: Slabs | undefined;
  readonly #held = new Set<DerivedCache>();
  readonly #use = { ms: 0 };

  /** The slabs of `lesser` give way to these. */
  constructor(host: SlabHost, lesser?: Slabs) {
    this.#host = host;
    this.#lesser = lesser;
  }

  get mayFill(): boolean {
    return this.#host.mayFill;
  }

  noteUse(): void {
    this.#use.ms = this.#host.memory.nowMs;
  }

  /** Returns the address of a new slab; undefined without room. `ownBytes` are counted with it. The kernels' views may be replaced. */
  take(ownBytes: number, onLoss: (at: number) => void): number | undefined {
    this.noteUse();
    if (!provideAddress() || !this.#host.memory.makeRoom(SLAB_BYTES + ownBytes)) {
      this.#lesser?.dropOne();
      return undefined;
    }
    const at = freeAddresses.pop()!;
    const use = this.#use;
    const slab: DerivedCache = {
      get usedMs() {
        return use.ms;
      },
      set usedMs(ms) {
        use.ms = ms;
      },
      discard: () => {
        this.#held.delete(slab);
        this.lostCount++;
        onLoss(at);
        releasePages(kernels().bytes.subarray(at, at + SLAB_BYTES));
        freeAddresses.push(at);
      },
    };
    this.#host.memory.take(slab, SLAB_BYTES + ownBytes);
    this.#held.add(slab);
    return at;
  }

  /** Returns false if there is none. */
  dropOne(): boolean {
    const [slab] = this.#held;
    if (slab !== undefined) this.#host.memory.discard(slab);
    return slab !== undefined;
  }
}
