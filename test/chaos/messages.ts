/**
 * Messages and caches during a campaign. Each node has three clients:
 *
 *   publisher   sends numbered messages, by PUBLISH and SPUBLISH in turn
 *   subscriber  gets the messages of all publishers, and caches all counters with CLIENT TRACKING
 *   counter     adds a number to a set and publishes it, in one transaction
 *
 * After each fault every subscriber has to hear every publisher again, and every cache has to catch up. In the end each number
 * that a counter has published has to be in its set.
 */

import { until } from "../support/dkv-cluster.ts";
import type { ReplyValue } from "../support/raw-connection.ts";
import { RespSocket } from "./clients/resp-socket.ts";
import { naming } from "./counters.ts";
import { MessageHistory } from "./message-history.ts";
import type { LabNode } from "./target.ts";

/** Longer than any pause: a connection that is given up could still publish behind the next one. */
const TIMEOUT_MS = 60_000;
const PAUSE_MS = 100;
const BURST = 5;

class Station {
  readonly node: LabNode;
  readonly key: string;
  published = 0;
  counted = 0;
  /** The size of the set after the last transaction that was answered. */
  size = 0;
  /** The numbers of this counter that a subscriber has got. */
  readonly announced = new Set<string>();
  /** The transactions' messages that this subscriber has got. */
  readonly heard = new Set<string>();
  /** Sizes of sets, by key; −1 while the read is under way. */
  readonly cache = new Map<string, { size: number }>();

  constructor(node: LabNode) {
    this.node = node;
    this.key = `counted:${node.host}`;
  }
}

export class Messages {
  readonly history = new MessageHistory();
  readonly #stations: readonly Station[];
  readonly #clients: readonly Promise<void>[];
  #isStopped = false;

  constructor(nodes: readonly LabNode[]) {
    this.#stations = nodes.map((node) => new Station(node));
    this.#clients = this.#stations.flatMap((station) => [
      this.#repeat(station, (socket) => publish(station, socket)),
      this.#repeat(station, (socket) => count(station, socket)),
      this.#repeat(station, (socket) => this.#listen(station, socket)),
    ]);
  }

  /** Waits until everything that was sent has arrived, or later messages have. No message may be lost from then on. */
  async catchUp(): Promise<void> {
    const goals = this.#stations.map((station) => ({ ...station }));
    const behind = () =>
      this.#stations.flatMap(({ node: { host }, cache }) =>
        goals.flatMap(({ node, published, key, size }) => {
          if (this.history.lastOf(host, node.host) <= published)
            return [`${host} does not hear ${node.host}`];
          const cached = cache.get(key)?.size ?? -1;
          return cached >= 0 && cached < size ? [`${host} caches an old ${key}`] : [];
        }),
      );
    await until(
      "messages arrive",
      async () => behind().length === 0,
      () => behind().join("\n"),
    ).catch((error: Error) => this.history.faults.push(error.message));
    this.history.trust();
  }

  /** Stops the clients, checks the sets and deletes them. */
  async finish(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#clients);
    for (const { node, key, announced } of this.#stations) {
      const socket = await connect(node);
      const members = new Set((await socket.call(["SMEMBERS", key])) as string[]);
      const phantoms = [...announced].filter((number) => !members.has(number));
      if (announced.size === 0) this.history.faults.push(`no transaction on ${key} has published`);
      if (phantoms.length > 0)
        this.history.faults.push(`${key} lacks the published ${phantoms.join()}`);
      await socket.call(["DEL", key]);
      socket.close();
    }
  }

  async #repeat({ node }: Station, step: (socket: RespSocket) => Promise<void>): Promise<void> {
    let socket: RespSocket | undefined;
    while (!this.#isStopped) {
      try {
        if (socket?.isClosed !== false) socket = await connect(node);
        await step(socket);
      } catch {
        // The node is down.
      }
      await Bun.sleep(PAUSE_MS);
    }
    socket?.close();
  }

  async #listen(station: Station, socket: RespSocket): Promise<void> {
    const { cache } = station;
    if (socket.onPush === undefined) {
      cache.clear();
      socket.onPush = (push) => this.#onPush(station, push);
      await socket.call(["HELLO", "3"]);
      await socket.call(["CLIENT", "TRACKING", "on"]);
      socket.send(["SSUBSCRIBE", "numbers"], ["SUBSCRIBE", "numbers"], ["PSUBSCRIBE", "counted:*"]);
    }
    const read = async ({ key }: Station): Promise<void> => {
      const entry = { size: -1 };
      cache.set(key, entry);
      const size = await socket.call(["SCARD", key]);
      if (typeof size === "number") entry.size = size;
      else cache.delete(key);
    };
    await Promise.all(this.#stations.filter(({ key }) => !cache.has(key)).map(read));
  }

  #onPush({ node, cache, heard }: Station, push: readonly ReplyValue[]): void {
    const payload = String(push.at(-1));
    if (push[0] === "message" || push[0] === "smessage") {
      const [publisher, number] = payload.split(" ");
      this.history.add(node.host, publisher!, Number(number));
    } else if (push[0] === "pmessage") {
      const name = `${push[2]} ${payload}`;
      if (heard.has(name)) this.history.faults.push(`${node.host} has got ${name} twice`);
      heard.add(name);
      this.#stations.find(({ key }) => key === push[2])!.announced.add(payload);
    } else if (push[0] === "invalidate") {
      for (const key of (push[1] as string[] | null) ?? cache.keys()) cache.delete(key);
    }
  }
}

/** Opens a connection whose commands are forwarded. */
async function connect({ address }: LabNode): Promise<RespSocket> {
  const socket = await RespSocket.open(address, TIMEOUT_MS);
  await socket.call(naming);
  return socket;
}

async function publish(station: Station, socket: RespSocket): Promise<void> {
  const send = (_: unknown, index: number) =>
    socket.call([
      index % 2 === 0 ? "PUBLISH" : "SPUBLISH",
      "numbers",
      `${station.node.host} ${++station.published}`,
    ]);
  await Promise.all(Array.from({ length: BURST }, send));
}

async function count(station: Station, socket: RespSocket): Promise<void> {
  const { key } = station;
  const number = `${++station.counted}`;
  const commands = [
    ["MULTI"],
    ["SADD", key, number],
    ["PUBLISH", key, number],
    ["SCARD", key],
    ["EXEC"],
  ];
  const reply = (await Promise.all(commands.map((words) => socket.call(words)))).at(-1);
  if (Array.isArray(reply)) station.size = Number(reply[2]);
}
