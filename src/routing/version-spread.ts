/**
 * Brings the libraries of functions (execution/scripts/function-libraries.ts) and the catalog of search indexes
 * (search/index/catalog.ts) to all replica sets.
 *
 * A command sends its change at once. Besides, each writer sends all its versions to every set that has not confirmed them. That
 * reaches a set that was down, or is new.
 */

import type { TopologySet } from "../cluster/topology.ts";
import type {
  FunctionLibraries,
  FunctionPeers,
  LibraryVersion,
} from "../execution/scripts/function-libraries.ts";
import { encodeCommand, encodeWords } from "../resp/request-encoder.ts";
import { indexesOf } from "../search/index/indexes.ts";
import type { Store } from "../store/store.ts";
import { askNode, type RoutedNode } from "./forward-unit.ts";

const MINUS = 0x2d;

type Versions = readonly unknown[];

interface Offer {
  readonly versions: Versions;
  readonly epoch: number;
  isConfirmed: boolean;
}

interface Subject {
  /** It may leave out the versions that the set has confirmed. */
  encode(versions: Versions, confirmed?: Versions): Buffer;
  /** By set: the versions that it has confirmed, or that are on their way to it, and its epoch then. */
  readonly sent: Map<string, Offer>;
}

export class VersionSpread implements FunctionPeers {
  readonly #node: RoutedNode;
  readonly #libraries: FunctionLibraries;
  readonly #functions: Subject = {
    encode: (versions) => encodeWords("CLUSTER", "FUNCTIONS", JSON.stringify(versions)),
    sent: new Map(),
  };
  readonly #indexes: Subject = {
    encode: (versions, confirmed) => {
      const known = new Set(confirmed);
      const entries = versions.filter((entry) => !known.has(entry));
      return encodeCommand(["FT._WRITE", Buffer.from(JSON.stringify({ entries }), "latin1")]);
    },
    sent: new Map(),
  };

  constructor(node: RoutedNode, libraries: FunctionLibraries) {
    this.#node = node;
    this.#libraries = libraries;
    libraries.peers = this;
  }

  async send(versions: readonly LibraryVersion[]): Promise<void> {
    await Promise.all(
      this.#otherSets.map((set) => this.#sendTo(set, this.#functions.encode(versions))),
    );
  }

  /** Called once a second, and when the topology has changed. */
  async catchUp(store: Store): Promise<void> {
    const sets = this.#otherSets;
    for (const { sent } of [this.#functions, this.#indexes])
      for (const id of sent.keys()) if (!sets.some((set) => set.id === id)) sent.delete(id);
    if (sets.length === 0 || !this.#node.authority.isServing) return;
    // The caller may be within a unit.
    await undefined;
    let libraries: Versions = [];
    let catalog: Versions = [];
    await store
      .runUnit(() => {
        libraries = this.#libraries.read(store);
        catalog = indexesOf(store).catalog;
      })
      .catch((error) => store.boundary.refusalOf(error, { work: "functions" }));
    await Promise.all(
      sets.flatMap((set) => [
        this.#offer(set, this.#functions, libraries),
        this.#offer(set, this.#indexes, catalog),
      ]),
    );
  }

  async #offer(set: TopologySet, { encode, sent }: Subject, versions: Versions): Promise<void> {
    const last = sent.get(set.id);
    if (versions.length === 0 || (last?.versions === versions && last.epoch === set.epoch)) return;
    const confirmed = last?.isConfirmed && last.epoch === set.epoch ? last.versions : undefined;
    const offer = { versions, epoch: set.epoch, isConfirmed: false };
    sent.set(set.id, offer);
    offer.isConfirmed = await this.#sendTo(set, encode(versions, confirmed));
    if (!offer.isConfirmed) sent.delete(set.id);
  }

  get #otherSets(): TopologySet[] {
    const { value } = this.#node.topology;
    const own = value.setOf(this.#node.id);
    return value.sets.filter((set) => set !== own);
  }

  /** Resolves to whether the set has committed the versions. */
  #sendTo({ writer, slots }: TopologySet, request: Buffer): Promise<boolean> {
    if (writer === undefined) return Promise.resolve(false);
    return new Promise((resolve) => {
      askNode(this.#node.forwarder, writer, {
        slot: slots[0]?.start ?? 0,
        bytes: [request],
        settle: (outcome) => resolve(outcome.kind === "reply" && outcome.bytes[0] !== MINUS),
      });
    });
  }
}
