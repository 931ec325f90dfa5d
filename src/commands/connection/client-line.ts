/** One line of CLIENT LIST and CLIENT INFO, with the fields of Redis 7.2 in its order. */
import type { Client } from "../../execution/client.ts";
import type { CommandContext } from "../../execution/handler.ts";
import type { Request } from "../../resp/request.ts";

function flagsOf(client: Client, isBlocked: boolean): string {
  let flags = "";
  if (client.isMonitor) flags += "O";
  if (client.isSubscribed) flags += "P";
  if (client.routing?.isReadonly === true) flags += "r";
  if (isBlocked) flags += "b";
  if (client.transaction !== undefined) flags += "x";
  if (client.tracker !== undefined) flags += "t";
  if (client.tracker?.isRedirectBroken === true) flags += "R";
  if (client.tracker?.options.mode === "bcast") flags += "B";
  if (client.isWatchBroken) flags += "d";
  if (client.isClosing) flags += "c";
  if (client.isOnUnixSocket) flags += "U";
  if (client.isNoEvict) flags += "e";
  if (client.isNoTouch) flags += "T";
  return flags === "" ? "N" : flags;
}

function seconds(ms: number): number {
  return Math.max(0, Math.floor(ms / 1000));
}

/** What a connection takes without any buffers: measured with 4,000 of them. */
const CONNECTION_BYTES = 4500;

/** Bytes of a request's arguments, and as they came from the client. */
function sizeOf(request: Request): { argumentBytes: number; queryBytes: number } {
  let argumentBytes = 0;
  let queryBytes = `*${request.count}\r\n`.length;
  for (let index = 0; index < request.count; index++) {
    const bytes = request.byteLength(index);
    argumentBytes += bytes;
    queryBytes += `$${bytes}\r\n\r\n`.length + bytes;
  }
  return { argumentBytes, queryBytes };
}

export function clientLine(client: Client, context: CommandContext): string {
  const { store, server, request } = context;
  const monotonicMs = server.clock.monotonicMs();
  const { reply, transaction } = client;
  const names = client.subscriber?.names;
  const own = client === context.client ? sizeOf(request) : { argumentBytes: 0, queryBytes: 0 };
  const queryBytes = client.queryBytes + own.queryBytes;
  const queuedBytes = transaction?.bytes ?? 0;
  const replyBytes = reply.buffer.length;
  const { pieceBytes } = reply;
  const ageMs = monotonicMs - client.connectedMs;
  // The store's clock stands still while no command runs. A client that connects then would seem to be idle for too long.
  const idleMs = Math.min(ageMs, store.pipeline.time.toDuration(store.nowMs - client.lastActiveMs));
  const flags = flagsOf(client, server.clients.isBlocked(client));
  const queuedCount =
    transaction === undefined ? -1 : transaction.specs.length + (transaction.spilled?.count ?? 0);
  const totalBytes = CONNECTION_BYTES + queryBytes + queuedBytes + replyBytes + pieceBytes;
  return [
    `id=${client.id} addr=${client.address} laddr=${client.localAddress} fd=${client.descriptor}`,
    `name=${client.name} age=${seconds(ageMs)} idle=${seconds(idleMs)} flags=${flags} db=${client.database}`,
    `sub=${names?.channel.size ?? 0} psub=${names?.pattern.size ?? 0} ssub=${names?.shard.size ?? 0}`,
    `multi=${queuedCount}${server.config.isRedis74 ? ` watch=${client.watchedKeys.size}` : ""}`,
    `qbuf=${queryBytes} qbuf-free=0 argv-mem=${own.argumentBytes} multi-mem=${queuedBytes}`,
    `rbs=${replyBytes} rbp=${replyBytes} obl=${reply.length} oll=${reply.pieces.length} omem=${pieceBytes}`,
    `tot-mem=${totalBytes} events=${client.outbox.isBlocked ? "rw" : "r"} cmd=${client.lastCommand?.name ?? "NULL"}`,
    `user=${client.user.name} redir=${client.tracker?.options.redirect ?? -1} resp=${reply.protocol}`,
    `lib-name=${client.libraryName} lib-ver=${client.libraryVersion}\n`,
  ].join(" ");
}
