/**
 * Brings the libraries of functions to all replica sets (execution/scripts/function-libraries.ts).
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
import type { Store } from "../store/store.ts";
import { askNode, type RoutedNode } from "./forward-unit.ts";

const PLUS = 0x2b;

export class FunctionSpread implements FunctionPeers {
  readonly #node: RoutedNode;
  readonly #libraries: FunctionLibraries;
  /** By set: the versions that it has confirmed, or that are on their way to it, and its epoch then. */
  readonly #sent = new Map<
    string,
    { readonly versions: readonly LibraryVersion[]; readonly epoch: number }
  >();

  constructor(node: RoutedNode, libraries: FunctionLibraries) {
    this.#node = node;
    this.#libraries = libraries;
    libraries.peers = this;
  }

  async send(versions: readonly LibraryVersion[]): Promise<void> {
    await Promise.all(this.#otherSets.map((set) => this.#sendTo(set, versions)));
  }

  /** Called once a second, and when the topology has changed. */
  async catchUp(store: Store): Promise<void> {
    const sets = this.#otherSets;
    for (const id of this.#sent.keys())
      if (!sets.some((set) => set.id === id)) this.#sent.delete(id);
    if (sets.length === 0 || !this.#node.authority.isServing) return;
    // The caller may be within a unit.
    await undefined;
    let versions: readonly LibraryVersion[] = [];
    await store
      .runUnit(() => {
        versions = this.#libraries.read(store);
      })
      .catch((error) => store.boundary.refusalOf(error, { work: "functions" }));
    if (versions.length === 0) return;
    const sending = sets.map(async (set) => {
      const sent = this.#sent.get(set.id);
      if (sent?.versions === versions && sent.epoch === set.epoch) return;
      this.#sent.set(set.id, { versions, epoch: set.epoch });
      if (!(await this.#sendTo(set, versions))) this.#sent.delete(set.id);
    });
    await Promise.all(sending);
  }

  get #otherSets(): TopologySet[] {
    const { value } = this.#node.topology;
    const own = value.setOf(this.#node.id);
    return value.sets.filter((set) => set !== own);
  }

  /** Resolves to whether the set has committed the versions. */
  #sendTo({ writer, slots }: TopologySet, versions: readonly LibraryVersion[]): Promise<boolean> {
    if (writer === undefined) return Promise.resolve(false);
    return new Promise((resolve) => {
      askNode(this.#node.forwarder, writer, {
        slot: slots[0]?.start ?? 0,
        words: ["CLUSTER", "FUNCTIONS", JSON.stringify(versions)],
        settle: (outcome) => resolve(outcome.kind === "reply" && outcome.bytes[0] === PLUS),
      });
    });
  }
}
