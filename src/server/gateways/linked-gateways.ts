/** The gateways that are linked to this node. It tells them its settings, its rules and its set, and passes questions on to them. */
import type { Clock } from "../../base/clock.ts";
import type { Logger } from "../../base/logger.ts";
import { isTooOld, tooOldText } from "../../base/oldest-peer.ts";
import type { FoundDocument } from "../../cluster/coordination/document-folder.ts";
import {
  type ReplicaSetDocument,
  replicaSetDocument,
} from "../../cluster/coordination/documents.ts";
import { LimitedLog } from "../../cluster/transport/limited-log.ts";
import type { Link } from "../../cluster/transport/transport.ts";
import type { Config } from "../../config/config.ts";
import type { DirectiveName } from "../../config/directives.ts";
import { GATEWAY_DIRECTIVES } from "../../config/shared-directives.ts";
import { sourcePasswords } from "../../execution/access/user-lines.ts";
import type { GatewayDescription, Gateways } from "../../execution/cluster-context.ts";
import type { NodeAnswer } from "../../execution/other-nodes.ts";
import { CommandNames, type HiddenCommands } from "../../execution/table/command-names.ts";
import {
  type GatewayHandlers,
  type GatewayMessage,
  OpenQuestions,
  sendAnswers,
  sendMessage,
} from "./gateway-links.ts";
import { NodeRules } from "./node-rules.ts";

/** The longest time for which a silent gateway holds up a command. A gateway that asks through this node waits longer. */
const ANSWER_MS_MAX = 1500;

/** The other end must miss no setting: over its next link it gets all of them. */
function tell(link: Link, message: GatewayMessage): void {
  if (!sendMessage(link, message)) link.close("it takes no messages");
}

export class LinkedGateways implements GatewayHandlers, Gateways {
  readonly rules = new NodeRules(false);
  readonly #config: Config;
  readonly #log: LimitedLog;
  readonly #hidden: HiddenCommands;
  /** The links that have been told #hidden. */
  readonly #told = new WeakSet<Link>();
  readonly #questions: OpenQuestions;
  readonly #gateways = new Map<Link, GatewayDescription>();
  #set: FoundDocument<ReplicaSetDocument> | undefined = undefined;

  constructor(config: Config, clock: Clock, logger: Logger) {
    this.#log = new LimitedLog(logger, clock);
    this.#config = config;
    this.#questions = new OpenQuestions(clock);
    this.#hidden = new CommandNames(config.renamedCommands).hidden;
    const tellAll = (names: readonly DirectiveName[]): void => {
      for (const link of this.#gateways.keys()) this.#tellSettings(link, names);
    };
    for (const name of GATEWAY_DIRECTIVES) config.onChange(name, () => tellAll([name]));
    for (const name of ["requirepass", "requirepass-also"] as const)
      config.onChange(name, () => tellAll([]));
  }

  get linked(): GatewayDescription[] {
    return [...this.#gateways.values()];
  }

  async ask(request: readonly Buffer[], asker?: Link): Promise<NodeAnswer[]> {
    const links = [...this.#gateways.keys()].filter((link) => link !== asker);
    const bytes = Buffer.concat(links.length === 0 ? [] : request);
    const asked = links.map((link) => this.#questions.ask(link, bytes, ANSWER_MS_MAX));
    return (await Promise.all(asked)).flat();
  }

  /** A gateway's own server of ZooKeeper may have fallen silent together with the former writer. */
  onDocument(set: FoundDocument<ReplicaSetDocument>): void {
    const before = this.#set?.document;
    this.#set = set;
    if (before?.epoch === set.document.epoch && before.phase === set.document.phase) return;
    for (const link of this.#gateways.keys()) this.#tellSet(link);
  }

  /** A node that has hidden commands before its restart answers with its present ones. Nodes without any exchange nothing. */
  onUp(link: Link): void {
    const hasRules = Object.keys(this.#hidden).length > 0 || this.rules.hidesAny(link.peer);
    if (hasRules) this.#tellCommands(link);
  }

  onDown(link: Link): void {
    this.#gateways.delete(link);
    this.#questions.onDown(link);
  }

  onMessage(link: Link, message: GatewayMessage, body: Buffer): void {
    if (message.type === "hello" && isTooOld(message.version)) {
      const problem = `the gateway at ${message.address} runs ${tooOldText(message.version)}`;
      this.#log.warn(message.address, {}, `${problem}. Upgrade the gateway: it gets no link`);
      link.close(problem);
      return;
    }
    if (message.type === "answers") this.#questions.onAnswers(message, body);
    if (message.type === "question")
      void this.ask([body], link).then((answers) => sendAnswers(link, message.number, answers));
    if (message.type === "commands") this.rules.take(link.peer, message.hidden);
    if (message.type === "commands" || message.type === "hello") this.#tellCommands(link);
    if (message.type !== "hello") return;
    this.#gateways.set(link, { id: link.peer, address: message.address, version: message.version });
    this.#tellSettings(link, GATEWAY_DIRECTIVES);
    this.#tellSet(link);
  }

  #tellSettings(link: Link, names: readonly DirectiveName[]): void {
    const config = this.#config;
    const values = Object.fromEntries(names.map((name) => [name, config.getString(name)!]));
    const passwords = sourcePasswords(config);
    tell(link, { type: "settings", values, needsPassword: passwords.length > 0, passwords });
  }

  #tellCommands(link: Link): void {
    if (!this.#told.has(link)) tell(link, { type: "commands", hidden: this.#hidden });
    this.#told.add(link);
  }

  #tellSet(link: Link): void {
    if (this.#set?.document.phase !== "ACTIVE") return;
    const { document, version } = this.#set;
    sendMessage(link, { type: "set", version }, replicaSetDocument.encode(document));
  }
}
