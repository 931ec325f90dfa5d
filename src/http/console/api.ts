/**
 * `POST /console/api/<name>`: checks a call of the console's page, and has its route answer. Answers are JSON; a refusal is a
 * line of text.
 *
 * A browser may add cached Basic credentials to a request that another site has made. But another site cannot add a header of
 * its own without a preflight, which this port never grants. So each call needs the header X-Dkv-Console.
 */
import { WRONG_PASSWORD } from "../../execution/access/authentication.ts";
import { SYSTEM_USER } from "../../execution/access/user.ts";
import { errorResponse, textResponse } from "../text-response.ts";
import { ConsoleError, type ConsoleRoutes } from "./call.ts";
import { CommandRunner, type ConsoleCaller } from "./command-runner.ts";
import { ROUTES } from "./routes.ts";

const CALLS_MAX = 64;
const BODY_BYTES_MAX = 8 * 1024 * 1024;
/** For the bodies of all calls that run. */
const ALL_BODY_BYTES_MAX = 4 * BODY_BYTES_MAX;
const NEVER_ABORTED = new AbortController().signal;

/**
 * Returns whether the caller is the user that the page has logged in as, which the header names: `user=<name in base64>`.
 * While `default` needs no password, the name of a deleted user would otherwise stand for it.
 */
function isExpected(headers: Headers, { user }: ConsoleCaller): boolean {
  const name = /^user=(.*)$/.exec(headers.get("x-dkv-console") ?? "")?.[1];
  return name === undefined || Buffer.from(name, "base64").toString("latin1") === user.name;
}

async function jsonOf(request: Request): Promise<unknown> {
  const body: unknown = await request.json().catch(() => undefined);
  if (body === undefined) throw new ConsoleError(400, "ERR the body is not JSON");
  return body;
}

export class ConsoleApi {
  readonly #routes: ConsoleRoutes;
  readonly #hasDemo: boolean;
  #calls = 0;
  #bodyBytes = 0;

  constructor(demoRoutes: ConsoleRoutes | undefined) {
    this.#routes = { ...ROUTES, ...demoRoutes };
    this.#hasDemo = demoRoutes !== undefined;
  }

  /** REQUIRES: refuseCall() has let the request pass. */
  async answer(name: string, request: Request, caller: ConsoleCaller): Promise<Response> {
    const { headers } = request;
    if (!isExpected(headers, caller)) return textResponse(401, WRONG_PASSWORD);
    if (!Object.hasOwn(this.#routes, name))
      return textResponse(404, "ERR this node has no such call: load the page again");
    if (headers.has("transfer-encoding"))
      return textResponse(411, "ERR the body has no Content-Length: send it without chunks");
    const length = Number(headers.get("content-length") ?? 0);
    if (!(length <= BODY_BYTES_MAX))
      return textResponse(413, `ERR the console takes ${BODY_BYTES_MAX >> 20} MiB: use dkv cli`);
    if (this.#calls >= CALLS_MAX || this.#bodyBytes + length > ALL_BODY_BYTES_MAX)
      return errorResponse("TRYAGAIN the console has too many calls at this node: try again");
    this.#calls++;
    this.#bodyBytes += length;
    try {
      const runner = new CommandRunner(caller);
      const answer = await this.#routes[name]!({
        context: caller.server.context,
        user: caller.user,
        body: await jsonOf(request),
        hasDemo: this.#hasDemo,
        signal: caller.signal,
        run: (commands, options) => runner.run(commands, options),
        runShared: (commands, options) =>
          new CommandRunner({ ...caller, signal: NEVER_ABORTED }).run(commands, options),
        runEncoded: (commands, options) => runner.runEncoded(commands, options),
        runAsSystem: (commands, options) =>
          new CommandRunner({ ...caller, user: SYSTEM_USER }).run(commands, options),
      });
      return Response.json(answer ?? null);
    } catch (error) {
      if (error instanceof ConsoleError) return textResponse(error.status, error.message);
      throw error;
    } finally {
      this.#calls--;
      this.#bodyBytes -= length;
    }
  }
}
