/** The parts of PING, HELLO, CLIENT and QUIT that the port for data and the Sentinel port share. */
import { HELLO_NO_AUTH } from "../../execution/access/authentication.ts";
import { integerArgument, isWord } from "../../execution/arguments.ts";
import type { Client } from "../../execution/client.ts";
import { echoed } from "../../execution/dispatch/error-text.ts";
import type { ReplyWriter } from "../../resp/reply-writer.ts";
import type { Request } from "../../resp/request.ts";

const NAME_BYTES_MAX = 1024;

export interface PortContext {
  readonly client: Pick<Client, "name" | "isAuthenticated" | "isClosing">;
  readonly request: Request;
  readonly reply: ReplyWriter;
}

/** Gets the indexes of two arguments. Returns false if they are wrong: the error has been replied. */
type LogIn = (nameAt: number, passwordAt: number) => boolean;

/** Replies argument `index` as a bulk string. A large argument is sent without a copy. */
export function replyArgument(reply: ReplyWriter, request: Request, index: number): void {
  if (!request.isLarge(index)) {
    reply.bulk(request.bytes, request.starts[index]!, request.ends[index]!);
    return;
  }
  const pieces = request.pieces(index);
  reply.bulkPieces(
    pieces.map((piece) => Buffer.from(piece.buffer, piece.byteOffset, piece.byteLength)),
  );
}

/** `isRestricted`: the client is a subscriber in RESP2. */
export function replyPong({ request, reply }: PortContext, isRestricted: boolean): void {
  if (request.count > 2) reply.error("ERR wrong number of arguments for 'ping' command");
  else if (isRestricted) {
    reply.array(2);
    reply.bulkString("pong");
    if (request.count === 2) replyArgument(reply, request, 1);
    else reply.bulkString("");
  } else if (request.count === 2) replyArgument(reply, request, 1);
  else reply.simple("PONG");
}

export function quit({ client, reply }: PortContext): void {
  reply.ok();
  client.isClosing = true;
}

/**
 * Returns the error if argument `index` is not a valid name. `what` begins the text, as in "Client names" or "LIB-NAME".
 * CLIENT LIST prints names, so they are printable ASCII without spaces.
 */
export function nameProblem(request: Request, index: number, what: string): string | undefined {
  if (request.byteLength(index) > NAME_BYTES_MAX)
    return `ERR ${what} cannot be longer than ${NAME_BYTES_MAX} bytes.`;
  if (/^[!-~]*$/.test(request.latin1(index))) return undefined;
  return `ERR ${what} cannot contain spaces, newlines or special characters.`;
}

/** Returns false if argument `index` is no name: the error has been replied. */
function takeName({ client, request, reply }: PortContext, index: number): boolean {
  const problem = nameProblem(request, index, "Client names");
  if (problem === undefined) client.name = request.latin1(index);
  else reply.error(problem);
  return problem === undefined;
}

export function setName(context: PortContext): void {
  if (takeName(context, 2)) context.reply.ok();
}

export function getName({ client, reply }: PortContext): void {
  if (client.name === "") reply.nullBulk();
  else reply.bulkString(client.name);
}

/** As in Redis, the options before a wrong one stay in effect. Returns false if an error has been replied. */
function applyHelloOptions(context: PortContext, logIn: LogIn): boolean {
  const { request, reply } = context;
  for (let at = 2; at < request.count; at++) {
    const values = request.count - 1 - at;
    if (values >= 2 && isWord(request, at, "auth")) {
      if (!logIn(at + 1, at + 2)) return false;
      at += 2;
    } else if (values >= 1 && isWord(request, at, "setname")) {
      if (!takeName(context, ++at)) return false;
    } else {
      reply.error(`ERR Syntax error in HELLO option '${echoed(request, at)}'`);
      return false;
    }
  }
  return true;
}

/** Does all of HELLO but its reply. Returns false if an error has been replied. */
export function applyHello(context: PortContext, logIn: LogIn): boolean {
  const { client, request, reply } = context;
  const protocol = request.count > 1 ? integerArgument(request, 1) : reply.protocol;
  if (protocol !== 2 && protocol !== 3) {
    reply.error(
      Number.isNaN(protocol)
        ? "ERR Protocol version is not an integer or out of range"
        : "NOPROTO unsupported protocol version",
    );
    return false;
  }
  if (!applyHelloOptions(context, logIn)) return false;
  if (!client.isAuthenticated) {
    reply.error(HELLO_NO_AUTH);
    return false;
  }
  reply.protocol = protocol;
  return true;
}
