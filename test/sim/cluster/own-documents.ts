/**
 * A search index, and hashes in all slots, that one simulated client alone uses. A query has to find exactly the hashes with its tag.
 *
 * A key or an index is left for another one after a write without a known outcome, which may still run at any time.
 */
import { type CheckedStep, pipelineOf } from "./own-collections.ts";
import type { OwnKeysOptions, Pipeline } from "./own-keys.ts";

const KEYS = 20;
const TAGS = ["a", "b", "c"];
/** Gives a hash pages. */
const FILLER = "f".repeat(6000);
const SCHEMA = "tag TAG v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2";
/** FT.HYBRID asks for this tag, and FT.SEARCH for the others. */
const HYBRID_TAG = "c";

/** Takes the reply of either command, in either protocol. */
function keysOf(reply: unknown): string[] {
  if (reply instanceof Map)
    return reply
      .get("results")
      .map((row: Map<string, string>) => row.get("id") ?? row.get("__key"));
  const [first, ...others] = reply as unknown[];
  return first === "total_results"
    ? (others[2] as string[][]).map((row) => row[1]!)
    : (others as string[]);
}

export class OwnDocuments {
  readonly #options: Pick<OwnKeysOptions, "id" | "random" | "onKey">;
  readonly #keys: string[] = [];
  readonly #tags = new Map<string, string | undefined>();
  readonly #doubted = new Set<string>();
  #attempt = 0;
  #hasIndex = false;
  #lastNumber = 0;

  constructor(options: Pick<OwnKeysOptions, "id" | "random" | "onKey">) {
    this.#options = options;
  }

  /** It is the prefix of the keys, too. */
  get #index(): string {
    return `document-${this.#options.id}-${this.#attempt}-`;
  }

  pipeline(length: number): Pipeline {
    const { random } = this.#options;
    if (!this.#hasIndex) return pipelineOf([this.#create()]);
    return pipelineOf([
      ...Array.from({ length }, () => this.#write()),
      this.#search(random.pick(TAGS)),
    ]);
  }

  readAll(): Pipeline {
    return pipelineOf(this.#hasIndex ? TAGS.map((tag) => this.#search(tag)) : []);
  }

  #create(): CheckedStep {
    return {
      command: `FT.CREATE ${this.#index} PREFIX 1 ${this.#index} SCHEMA ${SCHEMA}`.split(" "),
      check: ({ outcome }) => {
        this.#hasIndex = outcome === "done";
        if (outcome === "unknown") this.#attempt++;
      },
    };
  }

  #write(): CheckedStep {
    const { random, onKey } = this.#options;
    const at = random.below(KEYS);
    if (this.#keys[at] === undefined || this.#doubted.has(this.#keys[at])) {
      this.#keys[at] = `${this.#index}${++this.#lastNumber}`;
      onKey(this.#keys[at]);
    }
    const key = this.#keys[at];
    const tag = random.pick([...TAGS, undefined]);
    return {
      command:
        tag === undefined
          ? ["DEL", key]
          : [
              "HSET",
              key,
              "tag",
              tag,
              "v",
              "BAAA",
              ...(random.chance(0.1) ? ["filler", FILLER] : []),
            ],
      check: ({ outcome }) => {
        if (outcome === "done") this.#tags.set(key, tag);
        if (outcome === "unknown") this.#doubted.add(key);
      },
    };
  }

  #search(tag: string): CheckedStep {
    const query =
      tag === HYBRID_TAG
        ? `FT.HYBRID ${this.#index} SEARCH @tag:{${tag}} VSIM @v AAAA FILTER @tag:{${tag}} COMBINE RRF 2 WINDOW 10000`
        : `FT.SEARCH ${this.#index} @tag:{${tag}} NOCONTENT`;
    const certain = (keys: string[]) =>
      keys
        .filter((key) => !this.#doubted.has(key))
        .sort()
        .join();
    return {
      command: `${query} LIMIT 0 10000 TIMEOUT 0`.split(" "),
      check: ({ outcome, value }) => {
        if (outcome !== "done") return;
        const found = certain(keysOf(value));
        const expected = certain(
          [...this.#tags.keys()].filter((key) => this.#tags.get(key) === tag),
        );
        if (found !== expected)
          throw new Error(`a search for ${tag} finds [${found}] instead of [${expected}]`);
      },
    };
  }
}
