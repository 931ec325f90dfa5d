/** Sends a request to all other nodes, for the commands that concern the clients of a whole plain cluster. */

import type { Clock } from "../base/clock.ts";
import { Refusal } from "../base/reply-errors.ts";
import type { TopologyNode } from "../cluster/topology.ts";
import type { Client } from "../execution/client.ts";
import type { NodeAnswer, OtherNodes } from "../execution/other-nodes.ts";
import { PLAIN_SLOT } from "../execution/router.ts";
import { encodeRequest, encodeWords } from "../resp/request-encoder.ts";
import { askNode, type RoutedNode } from "./forward-unit.ts";

/** The longest time for which a silent node holds up a command. */
const ANSWER_MS_MAX = 2000;
const PASSED_ON_MS_MAX = 10_000;
const MINUS = 0x2d;

type AskingNode = Pick<RoutedNode, "id" | "topology" | "forwarder" | "gateways" | "isGateway">;

export class NodeQuestions implements OtherNodes {
  readonly #node: AskingNode;
  readonly #clock: Clock;

  constructor(node: AskingNode, clock: Clock) {
    this.#node = node;
    this.#clock = clock;
  }

  async ask(request: readonly Buffer[]): Promise<NodeAnswer[]> {
    const others = this.#node.topology.value.othersThan(this.#node.id);
    const asked = others.map((to) => this.#askOne(to, request));
    const answers = (await Promise.all([...asked, this.#node.gateways?.ask(request) ?? []])).flat();
    const error = answers.find(({ reply }) => reply[0] === MINUS)?.reply;
    if (error !== undefined) throw new Refusal(error.toString("latin1", 1, error.length - 2));
    return answers;
  }

  async writerIndex(): Promise<number | undefined> {
    const writer = this.#writer;
    // A writer answers a read only if no other node has taken its place. ROLE alone is answered at once.
    const read = await this.#askFor(writer, ["FUNCTION", "STATS"]);
    if (read === undefined || read[0] === MINUS) return undefined;
    const role = await this.#askFor(writer, ["ROLE"]);
    const index = /^\*3\r\n\$6\r\nmaster\r\n:(\d+)/.exec(`${role}`)?.[1];
    return index === undefined ? undefined : Number(index);
  }

  askWriter(...words: string[]): Promise<Buffer | undefined> {
    return this.#askFor(this.#writer, words);
  }

  async passOn(
    to: TopologyNode,
    { request, reply, user, address }: Client,
    version: number,
  ): Promise<Buffer | undefined> {
    const bytes = [Buffer.concat(encodeRequest(request))];
    // The caller is within a unit.
    await undefined;
    return new Promise((resolve) => {
      const timer = this.#clock.after(PASSED_ON_MS_MAX, () => resolve(undefined));
      askNode(this.#node.forwarder, to, {
        slot: PLAIN_SLOT,
        protocol: reply.protocol === 3 ? 3 : 2,
        ...(this.#node.topology.isPlain && { database: 0 }),
        ...(!user.isUnrestricted && { user: { name: user.name, version, address } }),
        bytes,
        settle(outcome) {
          timer.cancel();
          resolve(outcome.kind === "reply" ? Buffer.from(outcome.bytes) : undefined);
        },
      });
    });
  }

  get #writer(): TopologyNode | undefined {
    const { id, topology, isGateway } = this.#node;
    const { value } = topology;
    const writer = (isGateway ? value.ownerOf(PLAIN_SLOT) : value.setOf(id))?.writer;
    return writer?.id === id ? undefined : writer;
  }

  async #askFor(to: TopologyNode | undefined, words: string[]): Promise<Buffer | undefined> {
    if (to === undefined) return undefined;
    const [answer] = await this.#askOne(to, [encodeWords(...words)], this.#node.topology.isPlain);
    return answer?.reply;
  }

  #askOne(to: TopologyNode, request: readonly Buffer[], isPlain = true): Promise<NodeAnswer[]> {
    return new Promise((resolve) => {
      const timer = this.#clock.after(ANSWER_MS_MAX, () => resolve([]));
      askNode(this.#node.forwarder, to, {
        slot: PLAIN_SLOT,
        // A node that has become sharded refuses a unit with a database.
        ...(isPlain && { database: 0 }),
        bytes: request,
        settle(outcome) {
          timer.cancel();
          resolve(outcome.kind === "reply" ? [{ nodeId: to.id, reply: outcome.bytes }] : []);
        },
      });
    });
  }
}
