/** A node in this process. Its clock stands still, and its sweeps run only when a test asks for it. */
import { indexesOf } from "../../src/search/index/indexes.ts";
import type { Store } from "../../src/store/store.ts";
import { imageOf, StartingNode } from "../migration/load/starting-node.ts";
import {
  encodeRequest,
  nextValue,
  RawConnection,
  type ReplyValue,
} from "../support/raw-connection.ts";

export class SearchNode extends StartingNode {
  #connection!: RawConnection;

  constructor() {
    super(imageOf({}), ["--appendfsync", "no"]);
    Object.assign(this.parts.plan, { segmentBytes: 2 << 20, segmentPoolBytes: 8 << 20 });
  }

  get store(): Store {
    return this.server.context.store;
  }

  override async start(): Promise<this> {
    await super.start();
    this.store.keepsExpired = true;
    this.#connection = await RawConnection.open(this.port);
    return this;
  }

  override async stop(): Promise<void> {
    this.#connection.close();
    await super.stop();
  }

  /** A text is split at its spaces. */
  async send(commands: readonly (string | readonly string[])[]): Promise<ReplyValue[]> {
    const requests = commands.map((each) =>
      encodeRequest(typeof each === "string" ? each.split(" ") : each),
    );
    const replies: ReplyValue[] = [];
    this.#connection.send(Buffer.concat(requests));
    while (replies.length < commands.length) replies.push(await nextValue(this.#connection));
    return replies;
  }

  /** Lets the sweeps run until the first index has freed at least so many dead documents, or all. */
  async sweep(count: number): Promise<void> {
    const { store } = this;
    const { root } = indexesOf(store).all[0]!;
    const keptCount = root.count + root.deadCount - count;
    store.keepsExpired = false;
    do {
      store.indexes.maintain();
      await store.nextTurn();
    } while (root.deadCount > 0 && root.count + root.deadCount > keptCount);
    store.keepsExpired = true;
  }

  async waitForFills(): Promise<void> {
    while (indexesOf(this.store).cacheHost.isFilling) await this.store.nextTurn();
  }
}
