/** The nodes that this gateway is linked to. It greets them, takes their settings and sets, and answers their questions. */
import type { Clock } from "../../base/clock.ts";
import type { FoundDocument } from "../../cluster/coordination/document-folder.ts";
import {
  DocumentError,
  type ReplicaSetDocument,
  replicaSetDocument,
} from "../../cluster/coordination/documents.ts";
import { SETS_PATH } from "../../cluster/coordination/paths.ts";
import type { CurrentTopology } from "../../cluster/current-topology.ts";
import type { Link } from "../../cluster/transport/transport.ts";
import type { Config } from "../../config/config.ts";
import { GATEWAY_DIRECTIVES } from "../../config/shared-directives.ts";
import type { GatewayDescription, Gateways } from "../../execution/cluster-context.ts";
import type { NodeAnswer } from "../../execution/other-nodes.ts";
import { PLAIN_SLOT } from "../../execution/router.ts";
import {
  type GatewayHandlers,
  type GatewayMessage,
  OpenQuestions,
  sendAnswers,
  sendMessage,
} from "./gateway-links.ts";
import { NodeRules } from "./node-rules.ts";

const ANSWER_MS_MAX = 2000;

export interface LinkedNodesParts {
  readonly gateway: GatewayDescription;
  readonly config: Config;
  readonly clock: Clock;
  readonly topology: CurrentTopology;
  /** Called with the document of a set that has a writer, in the version that the sender has. */
  onSet(set: FoundDocument<ReplicaSetDocument>): void;
  /** Called when `login` may have changed. */
  onLogin(): void;
  /** Runs a request here. Resolves with undefined if it has no reply. */
  run(request: Buffer): Promise<Buffer | undefined>;
}

/** What a node asks of `default` while the cluster has stored no password for it. */
export interface NodeLogin {
  readonly needsPassword: boolean;
  /** Undefined from a node of 0.14.0. */
  readonly passwords?: readonly string[] | undefined;
}

interface NodeSettings extends NodeLogin {
  readonly values: Record<string, string>;
}

export class LinkedNodes implements GatewayHandlers, Gateways {
  readonly linked: readonly GatewayDescription[] = [];
  readonly rules = new NodeRules(true);
  /** That of the primary, or without a link to it that of another node; undefined until a node has told its settings. */
  login: NodeLogin | undefined = undefined;
  readonly #parts: LinkedNodesParts;
  readonly #questions: OpenQuestions;
  readonly #settings = new Map<Link, NodeSettings>();
  /** The primary's values as last seen. */
  readonly #followed = new Map<string, string>();

  constructor(parts: LinkedNodesParts) {
    this.#parts = parts;
    this.#questions = new OpenQuestions(parts.clock);
    parts.topology.onChange(() => this.#followPrimary());
  }

  get knowsPrimary(): boolean {
    return this.#primaryLink !== undefined;
  }

  /** Asks through one node, which has a link from every gateway. */
  async ask(request: readonly Buffer[]): Promise<NodeAnswer[]> {
    const link = this.#primaryLink ?? this.#settings.keys().next().value;
    if (link === undefined) return [];
    return await this.#questions.ask(link, Buffer.concat(request), ANSWER_MS_MAX);
  }

  onUp(link: Link): void {
    const { address, version } = this.#parts.gateway;
    sendMessage(link, { type: "hello", address, version });
  }

  onDown(link: Link): void {
    this.#settings.delete(link);
    this.#questions.onDown(link);
  }

  onMessage(link: Link, message: GatewayMessage, body: Buffer): void {
    if (message.type === "answers") this.#questions.onAnswers(message, body);
    else if (message.type === "question") void this.#answer(link, message.number, body);
    else if (message.type === "set") this.#takeSet(body, message.version);
    else if (message.type === "commands") this.rules.take(link.peer, message.hidden);
    else if (message.type === "settings") {
      const values = { ...this.#settings.get(link)?.values, ...message.values };
      this.#settings.set(link, { ...message, values });
      this.#followPrimary();
    }
  }

  /** In a sharded cluster the writer of the first slot stands for the primary. */
  get #primaryLink(): Link | undefined {
    const writer = this.#parts.topology.value.ownerOf(PLAIN_SLOT)?.writer;
    return this.#settings.keys().find(({ peer }) => peer === writer?.id);
  }

  /** A directive in the gateway's own configuration keeps its value. */
  #followPrimary(): void {
    const { config } = this.#parts;
    const link = this.#primaryLink;
    const told = [...this.#settings.values()];
    const other = told.find(({ needsPassword }) => needsPassword) ?? told[0];
    this.login = (link && this.#settings.get(link)) ?? other ?? this.login;
    this.#parts.onLogin();
    if (link === undefined) return;
    const { values } = this.#settings.get(link)!;
    for (const name of GATEWAY_DIRECTIVES) {
      const value = values[name];
      if (value === undefined || value === this.#followed.get(name)) continue;
      this.#followed.set(name, value);
      if (!config.isGiven(name) && value !== config.getString(name)) config.set([[name, value]]);
    }
  }

  async #answer(link: Link, number: number, request: Buffer): Promise<void> {
    const { gateway, run } = this.#parts;
    const reply = await run(request);
    sendAnswers(link, number, reply === undefined ? [] : [{ nodeId: gateway.id, reply }]);
  }

  /** A document of a later release is left to the reader of ZooKeeper, which reports it. */
  #takeSet(data: Buffer, version: number): void {
    try {
      this.#parts.onSet({ document: replicaSetDocument.parse(SETS_PATH, data), version });
    } catch (error) {
      if (!(error instanceof DocumentError)) throw error;
    }
  }
}
