/**
 * REPLCONF and SYNC, as far as redis-cli uses them: the client gets an RDB file, and no commands after it. A server that
 * wants to be a replica is refused.
 */
import { CommandError } from "../../base/reply-errors.ts";
import { SLOT_COUNT } from "../../base/slots/slot.ts";
import { slotCount } from "../../base/slots/slot-ranges.ts";
import { integerArgument, NOT_AN_INTEGER, SYNTAX_ERROR } from "../../execution/arguments.ts";
import type { Client } from "../../execution/client.ts";
import { shardedCluster } from "../../execution/cluster-context.ts";
import { echoed } from "../../execution/dispatch/error-text.ts";
import type { CommandContext, Handlers, ServerContext } from "../../execution/handler.ts";
import { Postponed } from "../../store/units/interrupt.ts";

const NO_REPLICAS =
  "ERR dkv sends no stream of commands, so no server can be its replica: copy the data with redis-cli --rdb or dkv export";
const NO_MARKS = "ERR dkv does not know the length of an RDB beforehand: send REPLCONF capa eof";
const ONE_SET =
  "ERR this node has only the keys of its replica set: take a file of each set with redis-cli --cluster backup HOST:PORT DIRECTORY, or one of all with dkv export";
const PENDING_OUTPUT = "ERR SYNC and PSYNC are invalid with pending output";
const ADDRESS_BYTES_MAX = 255;

/** What a client has said with REPLCONF. */
interface SyncWishes {
  takesMarks?: boolean;
  isRdbOnly?: boolean;
  isFunctionsOnly?: boolean;
}

const wishesByClient = new WeakMap<Client, SyncWishes>();

function wishAt({ request }: CommandContext, index: number): SyncWishes {
  const name = request.latin1(index);
  const value = request.latin1(index + 1);
  const number = integerArgument(request, index + 1);
  switch (name.toLowerCase()) {
    case "listening-port":
      if (Number.isNaN(number)) throw new CommandError(NOT_AN_INTEGER);
      return {};
    case "ip-address":
      if (value.length <= ADDRESS_BYTES_MAX) return {};
      throw new CommandError(
        `ERR REPLCONF ip-address provided by replica instance is too long: ${value.length} bytes`,
      );
    case "capa":
      return value.toLowerCase() === "eof" ? { takesMarks: true } : {};
    case "rdb-only":
      if (Number.isNaN(number)) throw new CommandError(NOT_AN_INTEGER);
      if (number === 0 || number === 1) return { isRdbOnly: number === 1 };
      throw new CommandError("ERR value is out of range, value must between 0 and 1");
    case "rdb-filter-only":
      if (value.trim().toLowerCase() === "functions") return { isFunctionsOnly: true };
      throw new CommandError(
        `ERR Unsupported rdb-filter-only option: ${echoed(request, index + 1)}`,
      );
    case "ack":
    case "getack":
      throw new CommandError(NO_REPLICAS);
    default:
      throw new CommandError(`ERR Unrecognized REPLCONF option: ${echoed(request, index)}`);
  }
}

function replconf(context: CommandContext): void {
  const { client, request, reply } = context;
  if (request.count % 2 === 0) throw new CommandError(SYNTAX_ERROR);
  const wishes = wishesByClient.get(client) ?? {};
  wishesByClient.set(client, wishes);
  for (let index = 1; index < request.count; index += 2)
    Object.assign(wishes, wishAt(context, index));
  reply.ok();
}

function wouldLackSlots(server: ServerContext): boolean {
  const cluster = shardedCluster(server);
  if (cluster === undefined) return false;
  const own = cluster.topology.value.setOf(cluster.id);
  return own !== undefined && slotCount(own.slots) < SLOT_COUNT;
}

function sync(context: CommandContext): void {
  const { server, client } = context;
  // `redis-cli --cluster backup` takes a file from each primary. It reads the map on each connection, and sends no REPLCONF.
  const isForEachSet = client.routing?.hasReadMap === true;
  const {
    takesMarks = isForEachSet,
    isRdbOnly = isForEachSet,
    isFunctionsOnly = false,
  } = wishesByClient.get(client) ?? {};
  if (isRdbOnly && !isFunctionsOnly && !isForEachSet && wouldLackSlots(server))
    throw new CommandError(ONE_SET);
  if (!isRdbOnly || server.rdbSender === undefined) throw new CommandError(NO_REPLICAS);
  if (!takesMarks) throw new CommandError(NO_MARKS);
  // The file has to hold the client's earlier writes.
  if (client.outbox.isGated || client.reply.openHoles > 0) throw new CommandError(PENDING_OUTPUT);
  const spec = client.lastCommand!;
  // The command does not run again: its checks could put an error into the file.
  const answer = (error: string | undefined): void => {
    server.statistics.beginCall(spec.id, spec.isSlow);
    client.answerParked((reply) => error !== undefined && reply.error(error));
  };
  throw new Postponed(server.rdbSender.send(context, isFunctionsOnly).then(answer));
}

function psync(): never {
  throw new CommandError(NO_REPLICAS);
}

export const SYNC_HANDLERS: Handlers = { replconf, sync, psync };
