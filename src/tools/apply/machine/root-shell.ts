/**
 * A root shell on one machine, through one SSH connection or on this machine. It holds the machine's lock while it lives.
 *
 *     ssh HOST sh ─► sudo, unless it is root ─► bash, which takes the lock and serves requests from its standard input
 *
 *     request   <seconds> <script's bytes> <input's bytes> LF <script> <input>       an empty line is a sign of life
 *     note      <marker> note <text> LF                                              a script writes it to descriptor 8
 *     reply     <marker> done <status> <output in base64> <errors in base64> LF
 *
 * The login shell sees the word `sh` alone, and all else travels on standard input. Lines without the random marker are noise.
 * A request runs only once it has arrived whole, and then to its end, with or without the connection.
 */
import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import type { Clock, Timer } from "../../../base/clock.ts";
import { durationText } from "../../../base/text/figures.ts";
import { shellWord } from "../../../base/text/typed-words.ts";
import { ToolError } from "../../tool-error.ts";
import { MachineLostError } from "./machine-session.ts";

/** It is emptied at each boot. */
export const RUN_DIRECTORY = "/run/dkv-apply";

const SIGN_OF_LIFE_MS = 15_000;
/** For a reply to travel, and for a script that outlives its signal on a mount that hangs. */
const GRACE_MS = 30_000;
const NOISE_CHARACTERS_MAX = 4096;
const TIMED_OUT = [124, 137];

/** They come before the user's own settings, so they are only those that a session needs. */
const SSH_OPTIONS = [
  "ServerAliveInterval=10",
  "ServerAliveCountMax=3",
  "RemoteCommand=none",
  "ClearAllForwardings=yes",
].flatMap((option) => ["-o", option]);

/** Its arguments: the marker, the directory, the holder of the lock. It ends after two minutes of silence. */
const SERVE = `marker=$1 run=$2 work=$2/work
export LC_ALL=C PATH=$PATH:/usr/local/sbin:/usr/sbin:/sbin
umask 077; cd / && mkdir -p "$run" && exec 9>>"$run/lock" || exit
flock -w 5 9 || { echo; echo "$marker locked $(cat "$run/holder")"; exit; }
printf "%s, since %s\\n" "$3" "$(date "+%F %T %Z")" >"$run/holder"
clean() { rm -rf "$work"; }; clean; trap clean EXIT; mkdir "$work" || exit
take() { timeout 300 head -c "$1" >"$work/$2" && [ "$(stat -c %s "$work/$2")" = "$1" ]; }
show() { tail -c 16777216 "$work/$1" | base64 -w0; }
echo; echo "$marker ready"
while read -r -t 120 seconds script input; do
  [ -n "$seconds" ] || continue
  take "$script" script && take "$input" input || exit
  WORK=$work MARKER=$marker timeout -k 5 "$seconds" bash -e "$work/script" 8>&1 <"$work/input" >"$work/out" 2>"$work/err" 9>&-
  status=$?
  reply="$marker done $status $(show out) $(show err)"
  rm -rf "$work"/*; echo; echo "$reply"
done`;

export interface ShellOptions {
  readonly host: string;
  /** The program that leads to an `sh` on the machine. */
  readonly words: readonly string[];
  readonly variables: Readonly<Record<string, string | undefined>>;
  readonly clock: Clock;
  /** Other operators read it when they are refused. */
  readonly holder: string;
  readonly runDirectory: string;
  /** For the login, which may ask the operator something. */
  readonly loginMs: number;
  /** Returns the password for sudo. `attempt` starts at 0. Throws ToolError if there is none. */
  passwordFor(host: string, attempt: number): Promise<string>;
}

export interface ShellRequest {
  readonly args?: readonly string[];
  readonly input?: Buffer | undefined;
  readonly limitMs: number;
  readonly onNote?: (line: string) => void;
}

export interface ScriptOutcome {
  readonly status: number;
  readonly stdout: string;
  readonly stderr: string;
}

export const sshWords = (host: string) => ["ssh", "-T", ...SSH_OPTIONS, "--", host, "sh"];

export class RootShell {
  readonly #options: ShellOptions;
  readonly #marker = `dkv-${randomBytes(8).toString("hex")}`;
  readonly #child: ChildProcessWithoutNullStreams;
  /** The words after each marker that no caller has taken yet. */
  readonly #messages: string[][] = [];
  #wake = (): void => undefined;
  #onNote: ShellRequest["onNote"];
  #line = "";
  #errors = "";
  /** Why the shell is gone. */
  #end: string | undefined;
  #pulse: Timer | undefined;
  /** Requests take turns. */
  #turn: Promise<unknown> = Promise.resolve();

  /** Throws MachineLostError if the machine does not answer, and ToolError if sudo or the lock refuses. */
  static async open(options: ShellOptions): Promise<RootShell> {
    const shell = new RootShell(options);
    try {
      await shell.#logIn();
      return shell;
    } catch (error) {
      shell.#kill("closed");
      throw error;
    }
  }

  private constructor(options: ShellOptions) {
    this.#options = options;
    const [program, ...args] = options.words;
    this.#child = spawn(program!, args, { env: { ...options.variables } });
    const { stdin, stdout, stderr } = this.#child;
    this.#child.on("error", ({ message }) => this.#ended(`cannot run ${program}: ${message}`));
    // A master connection of ssh may keep the pipes open.
    this.#child.on("exit", () => options.clock.after(200, () => this.#kill(this.#lastErrors())));
    stdin?.on("error", () => undefined);
    stdout?.on("data", (chunk: Buffer) => this.#hear(chunk.toString("latin1")));
    stderr?.on("data", (chunk: Buffer) => this.#hearError(`${chunk}`));
  }

  #hear(text: string): void {
    const lines = text.split("\n");
    lines[0] = this.#line + lines[0];
    this.#line = lines.pop()!;
    for (const line of lines.filter((each) => each.startsWith(`${this.#marker} `))) {
      const words = line.split(" ").slice(1);
      if (words[0] === "note") this.#onNote?.(`${Buffer.from(words.slice(1).join(" "), "latin1")}`);
      else this.#messages.push(words);
    }
    if (this.#line.length > NOISE_CHARACTERS_MAX && !this.#line.startsWith(this.#marker))
      this.#line = "noise";
    this.#wake();
  }

  #hearError(text: string): void {
    const parts = (this.#errors + text).split(`${this.#marker}-password`);
    this.#errors = parts.at(-1)!.slice(-NOISE_CHARACTERS_MAX);
    if (parts.length > 1) this.#messages.push(["password"]);
    this.#wake();
  }

  #lastErrors(): string {
    const refusal = /.* is not allowed to execute/.exec(this.#errors)?.[0];
    const lines = this.#errors.split(/[\r\n]+/).filter((line) => line.trim() !== "");
    const last = lines
      .slice(-2)
      .join(" ")
      .replace(/\p{Cc}/gu, "");
    return refusal === undefined ? last || "the connection has ended" : `${refusal} bash`;
  }

  #ended(reason: string): void {
    this.#end ??= reason;
    this.#pulse?.cancel();
    this.#wake();
  }

  #kill(reason: string): void {
    this.#ended(reason);
    this.#child.kill();
    for (const stream of this.#child.stdio) stream?.destroy();
    this.#child.unref();
  }

  /** Returns undefined if the shell is gone. */
  async #next(limitMs: number): Promise<string[] | undefined> {
    const silence = `no answer within ${durationText(limitMs / 1000)}`;
    const timer = this.#options.clock.after(limitMs, () => this.#kill(silence));
    while (this.#messages.length === 0 && this.#end === undefined)
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    timer.cancel();
    return this.#messages.shift();
  }

  async #logIn(): Promise<void> {
    const { host, holder, runDirectory, loginMs, clock } = this.#options;
    const serve = ["bash", "-c", SERVE, "dkv-apply", this.#marker, runDirectory, holder];
    const sudo = `sudo -S -p ${this.#marker}-password`;
    // One compound command, so that sh has read all of it before sudo reads the password.
    this.#child.stdin?.write(
      `{ echo; echo ${this.#marker} here; [ "$(id -u)" = 0 ] || set -- ${sudo}; exec "$@" ${serve.map(shellWord).join(" ")}; }\n`,
    );
    let isReached = false;
    for (let attempt = 0; ;) {
      const [kind, ...rest] = (await this.#next(loginMs)) ?? [];
      if (kind === undefined) throw isReached ? this.#notRoot() : this.#unreached();
      isReached = true;
      if (kind === "ready") break;
      if (kind === "password")
        this.#child.stdin.write(`${await this.#options.passwordFor(host, attempt++)}\n`);
      if (kind === "locked")
        throw new ToolError(`another run works on ${host}: ${rest.join(" ")}`, {
          hint: "Wait for its end. If it was killed or cut off, the lock ends with its step, or after two minutes.",
        });
    }
    this.#pulse = clock.every(SIGN_OF_LIFE_MS, () => this.#child.stdin.write("\n"));
  }

  #unreached(): ToolError {
    const { host } = this.#options;
    return new MachineLostError(`cannot reach ${host}: ${this.#end}`, {
      hint: `\`ssh ${shellWord(host)}\` has to work. A user, port or jump host goes into ~/.ssh/config.`,
    });
  }

  #notRoot(): ToolError {
    return new ToolError(`cannot become root on ${this.#options.host}: ${this.#end}`, {
      hint: "Log in as root, or as a user whom sudo lets run bash without a terminal.",
    });
  }

  /** Runs a script of bash, with `-e`. `$WORK` is its private directory. Throws MachineLostError, or ToolError if it is late. */
  run(script: string, run: ShellRequest): Promise<ScriptOutcome> {
    const outcome = this.#turn.then(() => this.#request(script, run));
    this.#turn = outcome.catch(() => undefined);
    return outcome;
  }

  async #request(
    script: string,
    { args = [], input, limitMs, onNote }: ShellRequest,
  ): Promise<ScriptOutcome> {
    this.#onNote = onNote;
    const { host } = this.#options;
    const text = Buffer.from(`set -- ${args.map(shellWord).join(" ")}\n${script}\n`);
    const head = `${Math.ceil(limitMs / 1000)} ${text.length} ${input?.length ?? 0}\n`;
    if (this.#end === undefined)
      this.#child.stdin.write(Buffer.concat([Buffer.from(head), text, input ?? Buffer.alloc(0)]));
    const [, status, ...outputs] = (await this.#next(limitMs + GRACE_MS)) ?? [];
    if (status === undefined)
      throw new MachineLostError(`the connection to ${host} is lost: ${this.#end}`);
    const [stdout = "", stderr = ""] = outputs.map((each) => `${Buffer.from(each, "base64")}`);
    if (TIMED_OUT.includes(Number(status)))
      throw new ToolError(`${host} has not finished within ${durationText(limitMs / 1000)}`, {
        hint: "Look for a mount that hangs, or a machine without free memory.",
      });
    return { status: Number(status), stdout, stderr };
  }

  /** Frees the lock. */
  close(): void {
    if (this.#end !== undefined) return;
    this.#ended("closed");
    this.#child.stdin.end();
    const timer = this.#options.clock.after(2000, () => this.#kill("closed"));
    this.#child.on("exit", () => timer.cancel());
  }
}
