/** Counts what the stores of this process do with patches and images, so that a test can show that its workload gets there. */
import { Lsm } from "../../src/lsm/lsm.ts";
import { ImageEditor } from "../../src/lsm/memtable/image-editor.ts";
import { Images } from "../../src/lsm/memtable/images.ts";
import { PatchReplay } from "../../src/store/log/patch-replay.ts";
import { Records } from "../../src/store/records/records.ts";

export class PatchCounts implements Disposable {
  written = 0;
  replayed = 0;
  /** Edits of strings and expiries that a writer has made, and that were replayed. */
  edits = 0;
  replayedEdits = 0;
  basesInTables = 0;
  /** How often a replay has waited for a slow disk. */
  loads = 0;
  /** Arenas of clean images that have made room for others. */
  evictions = 0;
  readonly #restores: (() => void)[] = [];

  constructor() {
    let isReplaying = false;
    this.#wrap(Records.prototype, "layPatch", (call) => {
      this.written++;
      return call();
    });
    this.#wrap(PatchReplay.prototype, "apply", (call) => {
      this.replayed++;
      isReplaying = true;
      call();
      isReplaying = false;
    });
    this.#wrap(PatchReplay.prototype, "load", (call) => {
      this.loads++;
      return call();
    });
    this.#wrap(ImageEditor.prototype, "apply", (call) => {
      if (isReplaying) this.replayedEdits++;
      else this.edits++;
      return call();
    });
    this.#wrap(Lsm.prototype, "find", (call) => {
      if (isReplaying) this.basesInTables++;
      return call();
    });
    this.#wrap(Images.prototype, "trim", (call, images) => {
      const { slabBytes } = images;
      call();
      if (images.slabBytes < slabBytes) this.evictions++;
    });
  }

  [Symbol.dispose](): void {
    for (const restore of this.#restores) restore();
  }

  #wrap<T extends object>(
    prototype: T,
    name: keyof T,
    around: (call: () => unknown, self: T) => unknown,
  ): void {
    const original = prototype[name] as (...args: unknown[]) => unknown;
    Reflect.set(prototype, name, function (this: T, ...args: unknown[]) {
      return around(() => original.apply(this, args), this);
    });
    this.#restores.push(() => Reflect.set(prototype, name, original));
  }
}
