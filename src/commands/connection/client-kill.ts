/** CLIENT KILL: the old form names an address, the new one has filters, and ends clients that match all of them. */
import { integerArgument, isWord, SYNTAX_ERROR } from "../../execution/arguments.ts";
import type { Client } from "../../execution/client.ts";
import { echoed } from "../../execution/dispatch/error-text.ts";
import type { CommandContext } from "../../execution/handler.ts";
import type { Request } from "../../resp/request.ts";
import { encodeWords } from "../../resp/request-encoder.ts";
import { countAtOtherNodes } from "./all-clients.ts";

export type ClientType = "normal" | "replica" | "pubsub" | "master";

export function hasType(client: Client, type: ClientType): boolean {
  return type === (client.isSubscribed ? "pubsub" : "normal");
}

/** Returns the type that argument `index` names. */
export function clientTypeOf(request: Request, index: number): ClientType | undefined {
  for (const type of ["normal", "replica", "pubsub", "master"] as const) {
    if (isWord(request, index, type)) return type;
  }
  return isWord(request, index, "slave") ? "replica" : undefined;
}

interface Filter {
  id: number | undefined;
  type: ClientType | undefined;
  address: string | undefined;
  localAddress: string | undefined;
  user: string | undefined;
  /** Clients match that have connected at this time of the monotonic clock, or earlier. */
  connectedMsMax: number;
  skipsSelf: boolean;
}

function takeAge(
  { server, request }: CommandContext,
  at: number,
  filter: Filter,
): string | undefined {
  const seconds = integerArgument(request, at);
  if (Number.isNaN(seconds)) return "ERR maxage is not an integer or out of range";
  filter.connectedMsMax = server.clock.monotonicMs() - seconds * 1000;
  return seconds > 0 ? undefined : "ERR maxage should be greater than 0";
}

/** Reads one option of the new form into `filter`. Returns the error if it is wrong. */
function takeOption(context: CommandContext, at: number, filter: Filter): string | undefined {
  const { server, request } = context;
  if (at + 1 === request.count) return SYNTAX_ERROR;
  if (isWord(request, at, "id")) {
    filter.id = integerArgument(request, at + 1);
    return filter.id >= 1 ? undefined : "ERR client-id should be greater than 0";
  }
  if (isWord(request, at, "type")) {
    filter.type = clientTypeOf(request, at + 1);
    if (filter.type !== undefined) return undefined;
    return `ERR Unknown client type '${echoed(request, at + 1)}'`;
  }
  if (isWord(request, at, "maxage")) return takeAge(context, at + 1, filter);
  if (isWord(request, at, "addr")) filter.address = request.latin1(at + 1);
  else if (isWord(request, at, "laddr")) filter.localAddress = request.latin1(at + 1);
  else if (isWord(request, at, "user")) {
    filter.user = server.users.named(request.latin1(at + 1))?.name;
    return filter.user !== undefined ? undefined : `ERR No such user '${echoed(request, at + 1)}'`;
  } else if (isWord(request, at, "skipme")) {
    filter.skipsSelf = isWord(request, at + 1, "yes");
    return filter.skipsSelf || isWord(request, at + 1, "no") ? undefined : SYNTAX_ERROR;
  } else return SYNTAX_ERROR;
  return undefined;
}

function matches(client: Client, filter: Filter): boolean {
  if (client.connectedMs > filter.connectedMsMax) return false;
  if (filter.id !== undefined && client.id !== filter.id) return false;
  if (filter.type !== undefined && !hasType(client, filter.type)) return false;
  if (filter.user !== undefined && client.user.name !== filter.user) return false;
  if (filter.address !== undefined && client.address !== filter.address) return false;
  return filter.localAddress === undefined || client.localAddress === filter.localAddress;
}

/** Ends the clients that match, and returns their number. The client that asks gets its reply first. */
function killMatching({ server, client }: CommandContext, filter: Filter): number {
  let killed = 0;
  for (const each of [...server.clients.all()]) {
    if (!matches(each, filter) || (each === client && filter.skipsSelf)) continue;
    if (each === client) client.isClosing = true;
    else each.dismiss(server.clock);
    killed++;
  }
  return killed;
}

/** Ends the clients of all nodes that match, and returns their number. `question` is for the other nodes. */
function killEverywhere(context: CommandContext, filter: Filter, question?: Buffer): number {
  const { server, client, store } = context;
  const elsewhere = countAtOtherNodes(context, question);
  if (client.transaction === undefined || server.cluster?.topology.isPlain !== true)
    return elsewhere + killMatching(context, filter);
  // The transaction runs again after each question, when the clients are gone. A prepared result keeps their number.
  const others = store.prepare(
    () => Promise.resolve(killMatching(context, { ...filter, skipsSelf: true })),
    "kill",
  );
  const isSelf = !filter.skipsSelf && matches(client, filter);
  if (isSelf) server.broker.stage(() => (client.isClosing = true));
  return elsewhere + others + Number(isSelf);
}

export function clientKill(context: CommandContext): void {
  const { request, reply } = context;
  const filter: Filter = {
    id: undefined,
    type: undefined,
    address: undefined,
    localAddress: undefined,
    user: undefined,
    connectedMsMax: Number.POSITIVE_INFINITY,
    skipsSelf: true,
  };
  if (request.count === 3) {
    filter.address = request.latin1(2);
    filter.skipsSelf = false;
    const question = encodeWords("CLIENT", "KILL", "ADDR", request.text(2));
    if (killEverywhere(context, filter, question) > 0) reply.ok();
    else reply.error("ERR No such client");
    return;
  }
  for (let at = 2; at < request.count; at += 2) {
    const error = takeOption(context, at, filter);
    if (error === undefined) continue;
    reply.error(error);
    return;
  }
  reply.integer(killEverywhere(context, filter));
}
