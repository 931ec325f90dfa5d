/**
 * The commands that other nodes hide by `rename-command`, as they have last told this node or gateway. A forwarded command has its
 * original name, and is not checked again. So the process that has the client applies the rules of all nodes.
 *
 * A node's rules outlast its link, and end when it is forgotten: a command that waits for a restarting node must not pass them.
 */
import type { CurrentTopology } from "../../cluster/current-topology.ts";
import type { CommandNames, HiddenCommands } from "../../execution/table/command-names.ts";

export class NodeRules {
  readonly #isGateway: boolean;
  readonly #hidden = new Map<string, HiddenCommands>();
  #names: CommandNames | undefined = undefined;

  constructor(isGateway: boolean) {
    this.#isGateway = isGateway;
  }

  /** Makes `names` follow the nodes. Their links may be older than the server. */
  govern(names: CommandNames, topology: CurrentTopology): void {
    this.#names = names;
    this.#apply();
    const nodeIds = () => new Set(topology.value.layout.nodes.keys());
    let known = nodeIds();
    topology.onChange(() => {
      const before = known;
      known = nodeIds();
      for (const nodeId of before.difference(known)) this.take(nodeId, {});
    });
  }

  hidesAny(nodeId: string): boolean {
    return this.#hidden.has(nodeId);
  }

  take(nodeId: string, hidden: HiddenCommands): void {
    if (Bun.deepEquals(hidden, this.#hidden.get(nodeId) ?? {})) return;
    if (Object.keys(hidden).length === 0) this.#hidden.delete(nodeId);
    else this.#hidden.set(nodeId, hidden);
    this.#apply();
  }

  #apply(): void {
    this.#names?.follow([...this.#hidden.values()], this.#isGateway);
  }
}
