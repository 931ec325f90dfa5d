/**
 * Commands about the connection: PING, ECHO, HELLO, AUTH, RESET, QUIT
 * (https://redis.io/docs/latest/commands/?group=connection).
 */

import { redisVersion } from "../../base/redis-version.ts";
import {
  HELLO_NO_AUTH,
  NO_PASSWORD,
  WRONG_PASSWORD,
} from "../../execution/access/authentication.ts";
import { loggedName } from "../../execution/access/denial-log.ts";
import { DEFAULT_USER } from "../../execution/access/user.ts";
import { integerArgument, isWord, SYNTAX_ERROR } from "../../execution/arguments.ts";
import type { Client } from "../../execution/client.ts";
import { unwatchAll } from "../../execution/clients/watched-keys.ts";
import { isShownAsPrimary, shardedCluster } from "../../execution/cluster-context.ts";
import { echoed } from "../../execution/dispatch/error-text.ts";
import { followedSource } from "../../execution/following.ts";
import type { CommandContext, Handlers, ServerContext } from "../../execution/handler.ts";
import { isRestricted } from "../../execution/pubsub/subscribed-state.ts";
import type { ReplyWriter } from "../../resp/reply-writer.ts";
import type { Request } from "../../resp/request.ts";
import { replyModules } from "../shared/modules.ts";
import { nameProblem } from "./client-name.ts";

/** Replies argument `index` as a bulk string. A large argument is sent without a copy. */
function replyArgument(reply: ReplyWriter, request: Request, index: number): void {
  if (!request.isLarge(index)) {
    reply.bulk(request.bytes, request.starts[index]!, request.ends[index]!);
    return;
  }
  const pieces = request.pieces(index);
  reply.bulkPieces(
    pieces.map((piece) => Buffer.from(piece.buffer, piece.byteOffset, piece.byteLength)),
  );
}

function ping({ client, request, reply }: CommandContext): void {
  if (request.count > 2) reply.error("ERR wrong number of arguments for 'ping' command");
  else if (isRestricted(client)) {
    reply.array(2);
    reply.bulkString("pong");
    if (request.count === 2) replyArgument(reply, request, 1);
    else reply.bulkString("");
  } else if (request.count === 2) replyArgument(reply, request, 1);
  else reply.simple("PONG");
}

function echo({ request, reply }: CommandContext): void {
  replyArgument(reply, request, 1);
}

function auth(context: CommandContext): void {
  const { server, request, reply } = context;
  if (request.count > 3) {
    reply.error(SYNTAX_ERROR);
    return;
  }
  if (request.count === 2 && server.users.named(DEFAULT_USER)!.rules.hasNoPassword) {
    reply.error(NO_PASSWORD);
    return;
  }
  if (authenticate(context, request.count === 3 ? 1 : undefined, request.count - 1)) reply.ok();
}

/** Logs the client in with the arguments at these indexes. Returns false if they are wrong: the error has been replied. */
function authenticate(
  context: CommandContext,
  nameAt: number | undefined,
  passwordAt: number,
): boolean {
  const { server, client, request, reply } = context;
  const name = nameAt === undefined ? DEFAULT_USER : request.latin1(nameAt);
  const user = server.users.authenticate(name, request.latin1(passwordAt));
  if (user !== undefined) {
    server.users.logIn(client, user);
    return true;
  }
  // A transaction may run again, and its refusals count once.
  if (client.work.noteLookup())
    server.denials.add(client, {
      reason: "auth",
      context: client.transaction === undefined ? "toplevel" : "multi",
      object: loggedName(request, 0),
      username: nameAt === undefined ? DEFAULT_USER : loggedName(request, nameAt),
    });
  reply.error(WRONG_PASSWORD);
  return false;
}

/** Carries out the options of HELLO. As in Redis, those before a wrong one stay in effect. False: an error has been replied. */
function applyHelloOptions(context: CommandContext): boolean {
  const { client, request, reply } = context;
  for (let at = 2; at < request.count; at++) {
    const values = request.count - 1 - at;
    if (values >= 2 && isWord(request, at, "auth")) {
      if (!authenticate(context, at + 1, at + 2)) return false;
      at += 2;
    } else if (values >= 1 && isWord(request, at, "setname")) {
      const problem = nameProblem(request, ++at, "Client names");
      if (problem !== undefined) {
        reply.error(problem);
        return false;
      }
      client.name = request.latin1(at);
    } else {
      reply.error(`ERR Syntax error in HELLO option '${echoed(request, at)}'`);
      return false;
    }
  }
  return true;
}

function hello(context: CommandContext): void {
  const { server, client, request, reply } = context;
  let protocol: number = reply.protocol;
  if (request.count > 1) {
    protocol = integerArgument(request, 1);
    if (Number.isNaN(protocol)) {
      reply.error("ERR Protocol version is not an integer or out of range");
      return;
    }
    if (protocol !== 2 && protocol !== 3) {
      reply.error("NOPROTO unsupported protocol version");
      return;
    }
  }
  if (!applyHelloOptions(context)) return;
  if (!client.isAuthenticated) {
    reply.error(HELLO_NO_AUTH);
    return;
  }
  reply.protocol = protocol as 2 | 3;
  replyServer(server, reply, client.id);
}

function replyServer(server: ServerContext, reply: ReplyWriter, clientId: number): void {
  const zone = server.config.get("availability-zone");
  reply.map(zone === "" ? 7 : 8);
  reply.bulkString("server");
  reply.bulkString("redis");
  reply.bulkString("version");
  reply.bulkString(redisVersion(server.config));
  reply.bulkString("proto");
  reply.integer(reply.protocol);
  reply.bulkString("id");
  reply.integer(clientId);
  reply.bulkString("mode");
  reply.bulkString(shardedCluster(server) === undefined ? "standalone" : "cluster");
  reply.bulkString("role");
  const isMaster =
    server.cluster?.replication.isServing ?? followedSource(server.store) === undefined;
  reply.bulkString(isMaster || isShownAsPrimary(server) ? "master" : "replica");
  reply.bulkString("modules");
  replyModules(reply);
  if (zone === "") return;
  reply.bulkString("availability_zone");
  reply.bulkString(zone);
}

/** Resets everything that commands have set for a client, except its authentication and its library's name. */
export function forgetSettings(server: ServerContext, client: Client): void {
  server.clients.removeMonitor(client);
  server.broker.forget(client);
  server.tracking.disable(client);
  unwatchAll(server, client);
  server.cluster?.router.forget(client);
  client.reply.protocol = 2;
  client.transaction = undefined;
  client.database = 0;
  client.name = "";
  client.replyMode.set("on");
  client.isMonitor = client.isNoEvict = client.isNoTouch = false;
}

function reset({ server, client, reply }: CommandContext): void {
  forgetSettings(server, client);
  client.isFeed = false;
  server.users.logIn(client, server.users.newcomer);
  reply.simple("RESET");
}

function quit({ client, reply }: CommandContext): void {
  reply.ok();
  client.isClosing = true;
}

export const CONNECTION_HANDLERS: Handlers = { ping, echo, hello, auth, reset, quit };
