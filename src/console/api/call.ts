/** What a route of the console gets, and what it may throw. routes.ts lists the routes. */
import type { User } from "../../execution/access/user.ts";
import type { ServerContext } from "../../execution/handler.ts";
import { whyNoRight } from "../../http/access.ts";
import type { ConsoleCommands, ConsoleReply, RunOptions } from "./answers.ts";

export type { ConsoleReply, RunOptions };

export interface ConsoleCall {
  readonly context: ServerContext;
  readonly user: User;
  /** The JSON of the request, not yet checked. */
  readonly body: unknown;
  /** Whether this is the playground, which has the routes of its demo. */
  readonly hasDemo: boolean;
  /** Aborted when the browser has gone. */
  readonly signal: AbortSignal;
  /**
   * Runs commands as the user, in order, on a connection of their own. Returns one reply for each, `{ error }` for those that
   * got none in time. Throws ConsoleError before any has run if one of them is not possible in the console.
   */
  run(commands: ConsoleCommands, options?: RunOptions): Promise<ConsoleReply[]>;
  /** As run(), but continues when the browser has gone, for replies that other pages wait for, too. */
  runShared(commands: ConsoleCommands, options?: RunOptions): Promise<ConsoleReply[]>;
  /** As run(), but returns the replies in RESP2, up to 1 MiB. */
  runEncoded(commands: ConsoleCommands, options?: RunOptions): Promise<Buffer[]>;
}

/** Returns the answer, which is sent as JSON. */
export type ConsoleRoute = (call: ConsoleCall) => Promise<unknown> | object;

export type ConsoleRoutes = Readonly<Record<string, ConsoleRoute>>;

/** Refuses a call. The page shows the message. The status 401 ends the page's session. */
export class ConsoleError extends Error {
  override readonly name = "ConsoleError";
  readonly status: number;

  constructor(status: number, message: string) {
    super(message);
    this.status = status;
  }
}

/** Each value of a body takes memory and time, however short it is. */
const VALUES_MAX = 100_000;

/** Throws ConsoleError if a call has too many values or words. */
export function checkValueCount(count: number): void {
  if (count > VALUES_MAX)
    throw new ConsoleError(413, `ERR the console takes ${VALUES_MAX} words a call: use dkv cli`);
}

/** Throws ConsoleError unless the user may run the command, such as `cluster|nodes`. */
export function requireRight({ context, user }: ConsoleCall, command: string): void {
  const error = whyNoRight(context, user, command);
  if (error !== undefined) throw new ConsoleError(403, error);
}

interface BodySchema<T> {
  safeParse(
    body: unknown,
  ):
    | { success: true; data: T }
    | { success: false; error: { issues: readonly { path: PropertyKey[]; message: string }[] } };
}

/** Returns the body of a call as a schema of zod reads it. Throws ConsoleError. */
export function bodyOf<T>({ body }: Pick<ConsoleCall, "body">, schema: BodySchema<T>): T {
  const result = schema.safeParse(body);
  if (result.success) return result.data;
  const { path, message } = result.error.issues[0]!;
  throw new ConsoleError(400, `ERR the request is not valid at '${path.join(".")}': ${message}`);
}
