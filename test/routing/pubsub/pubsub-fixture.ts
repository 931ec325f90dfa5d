/** A cluster within the process for each test: `writer` and `replica` of one set, and `other`, the writer of a second one. */
import { afterEach, beforeEach } from "bun:test";
import { SocketLinks } from "../../support/socket-links.ts";
import { type ClusterMember, StaticCluster } from "../../support/static-cluster.ts";
import { PushClient } from "./push-client.ts";

export class PubsubFixture {
  cluster!: StaticCluster;
  links!: SocketLinks;
  writer!: ClusterMember;
  replica!: ClusterMember;
  other!: ClusterMember;
  /** Keys of `writer` and of `other`. */
  here = "";
  there = "";
  readonly #clients: PushClient[] = [];

  constructor() {
    beforeEach(async () => {
      this.links = new SocketLinks();
      this.cluster = await StaticCluster.start({ sets: [2, 1], links: this.links });
      this.writer = this.cluster.writer(0);
      this.replica = this.cluster.nodesOf(0)[1]!;
      this.other = this.cluster.writer(1);
      this.here = this.cluster.keyOf(0);
      this.there = this.cluster.keyOf(1);
    });
    afterEach(async () => {
      for (const client of this.#clients.splice(0)) client.connection.close();
      await this.cluster.stop();
    });
  }

  /** Opens a client that has made these subscriptions. */
  async connect(node: ClusterMember, ...subscriptions: string[]): Promise<PushClient> {
    const client = await PushClient.open(node.port);
    this.#clients.push(client);
    await client.drain(...subscriptions);
    return client;
  }

  /** Breaks the links to a node, and waits for the next ones. */
  async relink({ id }: ClusterMember): Promise<void> {
    this.links.breakLinks(id);
    await new Promise((resolve) => setImmediate(resolve));
    await this.links.ready();
  }
}

/** Hides new commits from the node's server until the result is called. */
export function holdCommits({ store, server }: ClusterMember): () => void {
  Object.defineProperty(store, "committed", { value: store.committed, configurable: true });
  return () => {
    Reflect.deleteProperty(store, "committed");
    server.onCommitted();
  };
}

/** Sends requests, and resolves when the node has run them. Their replies may still wait. */
export async function runAt(
  { server }: ClusterMember,
  client: PushClient,
  ...requests: string[]
): Promise<void> {
  const { statistics } = server.context;
  const count = statistics.commands + requests.length;
  client.send(...requests);
  while (statistics.commands < count) await Bun.sleep(1);
}
