/** The engines of a server. There is none before the first script, and a second one only while a long script that was taken back still has the first. */
import { LuaEngine, type LuaEngineOptions } from "./lua-engine.ts";

export class EnginePool {
  readonly #options: LuaEngineOptions;
  #current: LuaEngine | undefined = undefined;
  /** The engine that is lent, unless it has missed a forget() or a clear() and so cannot come back. */
  #lent: LuaEngine | undefined = undefined;

  constructor(options: LuaEngineOptions) {
    this.#options = options;
  }

  get usedBytes(): number {
    return (this.#current?.usedBytes ?? 0) + (this.#lent?.usedBytes ?? 0);
  }

  /** The engine for work that ends within the turn. */
  get current(): LuaEngine {
    if (this.#current === undefined || this.#current.isWorn)
      this.#current = new LuaEngine(this.#options);
    return this.#current;
  }

  /** Lets go of a worn engine now, since the next script may not come soon. */
  dropWorn(): void {
    if (this.#current?.isWorn) this.#current = undefined;
  }

  /** Gives `use` an engine of its own. If `use` fails, the engine does not come back. */
  async lend(use: (engine: LuaEngine) => Promise<void>): Promise<void> {
    const engine = this.current;
    this.#lent = engine;
    this.#current = undefined;
    try {
      await use(engine);
      if (this.#lent === engine && !engine.isWorn) this.#current = engine;
    } finally {
      if (this.#lent === engine) this.#lent = undefined;
    }
  }

  forget(source: Buffer): void {
    this.#current?.forget(source);
    this.#lent = undefined;
  }

  clear(): void {
    this.#current = undefined;
    this.#lent = undefined;
  }
}
