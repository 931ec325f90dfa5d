/**
 * `POST /console/api/<name>`: checks a call of the console's page, and has its route answer. Answers are JSON; a refusal is a
 * line of text.
 *
 * A browser may add cached Basic credentials to a request that another site has made. But another site cannot add a header of
 * its own without a preflight, which this port never grants. So each call needs the header X-Dkv-Console.
 */
import { WRONG_PASSWORD } from "../../execution/access/authentication.ts";
import type { ConsoleGate } from "../../http/http-port.ts";
import { errorResponse, textResponse } from "../../http/text-response.ts";
import { type ConsoleCall, ConsoleError, type ConsoleRoutes, checkValueCount } from "./call.ts";
import { CallMemory, type CallShare, SMALL_CALL_BYTES } from "./call-memory.ts";
import { CommandRunner, type ConsoleCaller } from "./command-runner.ts";
import { ROUTES } from "./routes.ts";

const BODY_BYTES_MAX = 8 * 1024 * 1024;
const BUSY = "TRYAGAIN the console has too many calls at this node: try again";
const JSON_TYPE = { "content-type": "application/json" };
const NEVER_ABORTED = new AbortController().signal;
const QUOTE = 0x22;
const COMMA = 0x2c;
const BACKSLASH = 0x5c;
const OPEN_BRACKET = 0x5b;
const OPEN_BRACE = 0x7b;

/** Returns the response for a request that the console's own page cannot have made. */
function refuseCall({ method, headers }: Request): Response | undefined {
  if (method !== "POST") return textResponse(405, "ERR use POST", { allow: "POST" });
  if (headers.has("x-dkv-console")) return undefined;
  return textResponse(403, "DENIED only the console's own page may call this: open /console/");
}

/**
 * The header `user=<name in base64>` names the user that the page has logged in as. While `default` needs no password, the name of
 * a deleted user would otherwise stand for it.
 */
async function admit({ headers }: Request, gate: ConsoleGate): ReturnType<ConsoleGate["admit"]> {
  const admitted = await gate.admit();
  const name = /^user=(.*)$/.exec(headers.get("x-dkv-console") ?? "")?.[1];
  if (admitted instanceof Response || name === undefined) return admitted;
  const isExpected = Buffer.from(name, "base64").toString("latin1") === admitted.user.name;
  return isExpected ? admitted : textResponse(401, WRONG_PASSWORD);
}

/** Returns about the number of values in a JSON text, without making them. */
function countValues(json: Buffer): number {
  let count = 0;
  let isInString = false;
  for (let at = 0; at < json.length; at++) {
    const byte = json[at];
    if (byte === BACKSLASH) at++;
    else if (byte === QUOTE) isInString = !isInString;
    else if (!isInString && (byte === COMMA || byte === OPEN_BRACKET || byte === OPEN_BRACE))
      count++;
  }
  return count;
}

async function jsonOf(request: Request): Promise<unknown> {
  const json = Buffer.from(await request.arrayBuffer().catch(() => new ArrayBuffer(0)));
  checkValueCount(countValues(json));
  const body: unknown = await new Response(json).json().catch(() => undefined);
  if (body === undefined) throw new ConsoleError(400, "ERR the body is not JSON");
  return body;
}

/** Sends a long answer no faster than the browser takes it, and then ends the call's share. */
function longResponse(json: Buffer, share: CallShare, signal: AbortSignal): Response {
  share.add(json.length);
  signal.addEventListener("abort", share.end);
  let at = 0;
  const body = new ReadableStream<Uint8Array>({
    pull(controller) {
      controller.enqueue(json.subarray(at, at + SMALL_CALL_BYTES));
      at += SMALL_CALL_BYTES;
      if (at < json.length) return;
      share.end();
      controller.close();
    },
    cancel: share.end,
  });
  return new Response(body, { headers: { ...JSON_TYPE, "content-length": `${json.length}` } });
}

function callOf(caller: ConsoleCaller, body: unknown, hasDemo: boolean): ConsoleCall {
  const { server, user, signal } = caller;
  const runner = new CommandRunner(caller);
  const shared = { ...caller, signal: NEVER_ABORTED, share: undefined };
  return {
    context: server.context,
    user,
    body,
    hasDemo,
    signal,
    run: (commands, options) => runner.run(commands, options),
    runShared: (commands, options) => new CommandRunner(shared).run(commands, options),
    runEncoded: (commands, options) => runner.runEncoded(commands, options),
  };
}

export class ConsoleApi {
  readonly #routes: ConsoleRoutes;
  readonly #hasDemo: boolean;
  readonly #memory = new CallMemory();

  constructor(demoRoutes: ConsoleRoutes | undefined) {
    this.#routes = { ...ROUTES, ...demoRoutes };
    this.#hasDemo = demoRoutes !== undefined;
  }

  async answer(name: string, request: Request, gate: ConsoleGate): Promise<Response> {
    const { headers, signal } = request;
    const admitted = refuseCall(request) ?? (await admit(request, gate));
    if (admitted instanceof Response) return admitted;
    if (!Object.hasOwn(this.#routes, name))
      return textResponse(404, "ERR this node has no such call: load the page again");
    if (headers.has("transfer-encoding"))
      return textResponse(411, "ERR the body has no Content-Length: send it without chunks");
    const length = Number(headers.get("content-length") ?? 0);
    if (!(length <= BODY_BYTES_MAX))
      return textResponse(413, `ERR the console takes ${BODY_BYTES_MAX >> 20} MiB: use dkv cli`);
    const share = this.#memory.begin(admitted.server.context.account);
    if (share === undefined) return errorResponse(BUSY);
    let isSending = false;
    try {
      const answer = share.add(length)
        ? await this.#call(name, request, gate, share)
        : errorResponse(BUSY);
      if (answer instanceof Response) return answer;
      isSending = answer.length > SMALL_CALL_BYTES && !signal.aborted;
      return isSending
        ? longResponse(answer, share, signal)
        : new Response(answer, { headers: JSON_TYPE });
    } catch (error) {
      if (error instanceof ConsoleError) return textResponse(error.status, error.message);
      throw error;
    } finally {
      if (!isSending) share.end();
    }
  }

  /** Returns the route's answer as JSON, or the response that refuses the caller. */
  async #call(name: string, request: Request, gate: ConsoleGate, share: CallShare) {
    const body = await jsonOf(request);
    // The users may have changed while the body arrived.
    const admitted = await admit(request, gate);
    if (admitted instanceof Response) return admitted;
    const { address, port, isStopping } = gate;
    const caller = { ...admitted, address, port, isStopping, share, signal: request.signal };
    const answer = await this.#routes[name]!(callOf(caller, body, this.#hasDemo));
    return Buffer.from(JSON.stringify(answer ?? null));
  }
}
