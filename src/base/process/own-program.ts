/** Runs this program once more in a child process, or a part of it in a Worker. */
import { spawn } from "node:child_process";

const ERRORS_LENGTH_MAX = 8192;

/** The arguments with which process.execPath runs this program with `argv`. */
export function ownArguments(argv: readonly string[]): string[] {
  // The file of `npm run build` has the program inside.
  return Bun.isStandaloneExecutable ? [...argv] : [...process.execArgv, process.argv[1]!, ...argv];
}

/** Starts this program again in this process, with the same arguments. A service manager sees no end. */
export function restartProgram(): never {
  const argv = [process.execPath, ...ownArguments(process.argv.slice(2))];
  return process.execve!(process.execPath, argv, process.env);
}

/** The address of a Worker's program, given its path below `src`. scripts/build.mjs has to list it. */
export function workerAddress(path: string): string {
  // In a bundle all modules have the address of src/main.ts.
  const isBundled = !import.meta.url.endsWith("/own-program.ts");
  return new URL(`${isBundled ? "." : "../.."}/${path}`, import.meta.url).href;
}

export interface ChildEnd {
  readonly isSuccess: boolean;
  /** The end of its standard error, or else the reason why it has ended. */
  readonly errors: string;
}

export interface Child {
  /** Undefined if it could not start. */
  readonly pid: number | undefined;
  /** Its standard output. The child waits while this is not read, and fails at its next write if this process has ended. */
  readonly output: AsyncIterable<Buffer>;
  readonly ended: Promise<ChildEnd>;
  kill(): void;
}

export function startChild(argv: readonly string[]): Child {
  return startRuntime(ownArguments(argv));
}

/** Runs a source file of dkv as a program. REQUIRES: this is not the file of `npm run build`. */
export function startProgram(path: string): Child {
  // Files of the working directory must not change the program, as in scripts/bun.mjs.
  return startRuntime([
    "--no-env-file",
    "--config=/dev/null",
    "--tsconfig-override=/dev/null",
    path,
  ]);
}

function startRuntime(argv: readonly string[]): Child {
  const child = spawn(process.execPath, argv, { stdio: ["ignore", "pipe", "pipe"] });
  let errors = "";
  child.stderr.setEncoding("utf8").on("data", (text: string) => {
    errors = (errors + text).slice(-ERRORS_LENGTH_MAX);
  });
  const ended = new Promise<ChildEnd>((resolve) => {
    child.on("error", ({ message }) => resolve({ isSuccess: false, errors: message }));
    child.on("close", (status, signal) => {
      const reason = signal === null ? errors.trim() : `the child process was ended by ${signal}`;
      resolve({ isSuccess: status === 0, errors: reason });
    });
  });
  const kill = (): void => {
    child.kill("SIGKILL");
    child.stdout.destroy();
  };
  return { pid: child.pid, output: child.stdout, ended, kill };
}
