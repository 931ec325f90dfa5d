/** A script or a function, apart from any engine that has compiled it, and the server as a running script sees it. */
import type { Request } from "../../resp/request.ts";

/** A flag's bit is its index here (https://redis.io/docs/latest/develop/programmability/lua-api/#script_flags). */
export const SCRIPT_FLAG_NAMES = [
  "no-writes",
  "allow-oom",
  "allow-stale",
  "no-cluster",
  "allow-cross-slot-keys",
];

export const ScriptFlag = {
  NO_WRITES: 1,
  ALLOW_OOM: 2,
  NO_CLUSTER: 8,
  CROSS_SLOT: 16,
  /** The script has no line `#!lua`, so only running it shows whether it writes. */
  UNDECLARED: 32,
} as const;

export interface Script {
  /** The SHA-1 of a script, or the name of a function. */
  readonly name: string;
  readonly flags: number;
  /** The whole text. The functions of one library share this object. */
  readonly source: Buffer;
  readonly isFunction: boolean;
}

/** A function as its library has registered it. */
export interface FunctionDescription {
  readonly name: string;
  readonly description: string | null;
  readonly flags: number;
}

/** The index of the first key in EVAL, EVALSHA and FCALL. */
export const FIRST_KEY = 3;

export interface Invocation {
  readonly script: Script;
  readonly request: Request;
  readonly keyCount: number;
  /** Whether the command or the script's flags forbid writes. */
  readonly isReadOnly: boolean;
}

export interface ScriptHost {
  /**
   * Runs a command whose arguments lie in the engine's memory. Returns bytes in which its reply begins at `replyStart`, valid
   * until the next call. Returns undefined if the command cannot run now: tick() is asked, and then this again.
   */
  call(request: Request, protocol: 2 | 3): Buffer | undefined;
  readonly replyStart: number;
  /** Whether the user may run the command; undefined if it is unknown. */
  permits(request: Request): boolean | undefined;
  log(level: number, text: string): void;
  /** Called about every thousand instructions. Returns a Tick. After STOP, every further answer must be STOP. */
  tick(canSuspend: boolean): number;
}

export interface SuspendingHost extends ScriptHost {
  /** Called after the answer SUSPEND. The script goes on when the promise resolves. */
  suspend(): Promise<void>;
  /** Called as soon as the script has ended, before anything else runs. */
  finish(): void;
}
