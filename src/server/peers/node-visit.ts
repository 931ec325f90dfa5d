/**
 * A client inside this process whose commands run at one chosen node of the cluster, which may be this one. Each command travels
 * as a unit over the peer port, so it concerns that node alone and is never passed on.
 *
 * The other node takes the names of commands as they come, and lends a session for one unit. So this side applies
 * `rename-command`, and the caller must not send a command with `changesConnection` or `trustsNodes`. Both sides check the user's rights.
 */
import { SLOT_COUNT } from "../../base/slots/slot.ts";
import type { Topology, TopologyNode } from "../../cluster/topology.ts";
import { denialText } from "../../execution/access/denials.ts";
import type { User } from "../../execution/access/user.ts";
import { shardedCluster, WHOLE } from "../../execution/cluster-context.ts";
import { unknownCommand } from "../../execution/dispatch/error-text.ts";
import type { ServerContext } from "../../execution/handler.ts";
import { PLAIN_SLOT } from "../../execution/router.ts";
import { type CommandSpec, commandOf } from "../../execution/table/command-table.ts";
import { slotOfKeys } from "../../execution/table/key-slots.ts";
import { bulkOf, elementsOf } from "../../resp/reply-splitter.ts";
import type { Request } from "../../resp/request.ts";
import { encodeReplacing, encodeRequest } from "../../resp/request-encoder.ts";
import { askNode, type Forwarder, type ForwardOutcome } from "../../routing/forward-unit.ts";

const SLOT_POSITIONS = WHOLE / SLOT_COUNT;
const ASTERISK = 0x2a;
const NO_KEYS = Buffer.from("*0\r\n");

export interface NodeVisitParts {
  readonly id: number;
  readonly context: ServerContext;
  readonly forwarder: Pick<Forwarder, "forward">;
  readonly to: TopologyNode;
  /** The client's address and name, for the other node's logs. */
  readonly address: string;
  readonly name: string;
  readonly database: number;
}

const errorReply = (text: string): Buffer =>
  Buffer.from(`-${text.replace(/[\r\n]/g, " ")}\r\n`, "latin1");

const pageReply = (cursor: number, keys: Buffer): Buffer =>
  Buffer.concat([Buffer.from(`*2\r\n$${`${cursor}`.length}\r\n${cursor}\r\n`), keys]);

/** Returns the first position of SCAN, from `position` on, in a slot of the node's set; undefined if there is none. */
function ownPosition(topology: Topology, nodeId: string, position: number): number | undefined {
  const set = topology.setOf(nodeId);
  const run = topology.runs.find(
    (each) => each.set === set && (each.end + 1) * SLOT_POSITIONS > position,
  );
  return run && Math.max(position, run.start * SLOT_POSITIONS);
}

export class NodeVisit {
  readonly #parts: NodeVisitParts;

  /** REQUIRES: the server is a node of a cluster. */
  constructor(parts: NodeVisitParts) {
    this.#parts = parts;
  }

  /** Returns the reply in RESP2. REQUIRES: the command before it has its reply. */
  async run(given: Request, user: User): Promise<Buffer> {
    const { context } = this.#parts;
    const request = context.commandNames.restore(given);
    if (request === undefined) return errorReply(unknownCommand({ request: given }));
    const spec = commandOf(request);
    // The other node has the error for these, and runs nothing.
    if (spec === undefined || !spec.acceptsArity(request.count))
      return await this.#send(user, undefined, PLAIN_SLOT, encodeRequest(request));
    // The other node allows a few commands to all users, because routing sends them in place of others.
    const denial = user.denialOf(spec, request);
    if (denial !== undefined && (denial.reason === "command" || spec.isScript)) {
      context.statistics.denied[denial.reason]++;
      return errorReply(
        denialText(context.config, { user, spec, request, place: "client" }, denial),
      );
    }
    if (shardedCluster(context) === undefined)
      return await this.#send(user, spec, PLAIN_SLOT, encodeRequest(request));
    if (spec.name === "scan" && /^\d{1,15}$/.test(request.latin1(1)))
      return await this.#scan(user, spec, request);
    const hash = context.config.get("cluster-slot-hash");
    const slot = spec.hasKeys ? Math.max(0, slotOfKeys(spec, request, hash)) : 0;
    return await this.#send(user, spec, slot, encodeRequest(request));
  }

  /** Ends a long script of this client at the other node. */
  close(): void {
    const { forwarder, to, id } = this.#parts;
    const notice = { slot: PLAIN_SLOT, kind: "unwait", client: id, words: ["UNWAIT"] } as const;
    askNode(forwarder, to, { ...notice, settle: () => undefined });
  }

  /** A node answers another node's SCAN only within its own slots (routing/cluster-keys.ts), so the cursor skips the others. */
  async #scan(user: User, spec: CommandSpec, request: Request): Promise<Buffer> {
    const { context, to } = this.#parts;
    const topology = context.cluster!.topology.value;
    const position = ownPosition(topology, to.id, Number(request.latin1(1)) % WHOLE);
    if (position === undefined) return pageReply(0, NO_KEYS);
    const bytes = encodeReplacing(request, new Map([[1, `${position}`]]));
    const reply = await this.#send(user, spec, Math.floor(position / SLOT_POSITIONS), [bytes]);
    if (reply[0] !== ASTERISK) return reply;
    const [cursor, keys] = elementsOf(reply);
    const given = Number(bulkOf(cursor!).toString("latin1"));
    const next = given >= WHOLE ? given - WHOLE : given;
    return pageReply(next === 0 ? 0 : (ownPosition(topology, to.id, next) ?? 0), keys!);
  }

  async #send(
    user: User,
    spec: CommandSpec | undefined,
    slot: number,
    bytes: Buffer[],
  ): Promise<Buffer> {
    const { context, forwarder, to, id, address, name, database } = this.#parts;
    const version = context.users.lease.usersVersion;
    const outcome = await new Promise<ForwardOutcome>((settle) =>
      askNode(forwarder, to, {
        slot,
        bytes,
        settle,
        client: id,
        sender: { address, name },
        ...(context.cluster!.topology.isPlain && { database }),
        ...(!user.isUnrestricted && { user: { name: user.name, version, address } }),
      }),
    );
    if (outcome.kind === "reply") return outcome.bytes;
    const node = `${to.host}:${to.port}`;
    if (outcome.kind === "unknown")
      return errorReply(`UNKNOWN the link to ${node} was lost, and the command may have run`);
    const needsWriter = spec !== undefined && spec.effect !== "none";
    return errorReply(
      needsWriter
        ? `TRYAGAIN ${node} is not the primary of these keys, or cannot be reached: choose their primary, or no node`
        : `TRYAGAIN ${node} cannot be reached, or takes no commands of other nodes now: see that it runs`,
    );
  }
}
