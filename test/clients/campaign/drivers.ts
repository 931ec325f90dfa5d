/**
 * Builds and runs the programs that hold the Java and Go libraries. They only make calls; the checks are in library-client.ts.
 *
 *     request    <number> <client> <verb> <word> …
 *     answer     <number> ok <value> …   or   <number> error <text>
 */
import { execFileSync, spawn } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";

const BUILD_MS_MAX = 600_000;
/** Longer than any default timeout of the libraries. */
const CALL_MS_MAX = 90_000;
const FRUGAL_JVM = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx512m"];
const CLASS_PATH_GOAL = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:build-classpath";

export interface DriverProgram {
  readonly libraries: readonly string[];
  readonly command: readonly string[];
}

function build(folder: string, program: string, ...words: string[]): void {
  if (Bun.which(program) === null)
    throw new Error(`${program} is missing: put JDK 25, Maven 3.10 and Go 1.27 on the PATH`);
  execFileSync(program, words, {
    cwd: join(import.meta.dir, folder),
    stdio: ["ignore", 2, 2],
    env: { MAVEN_OPTS: FRUGAL_JVM.join(" "), ...process.env },
    timeout: BUILD_MS_MAX,
  });
}

export function buildDrivers(output: string): DriverProgram[] {
  const [pathFile, goDriver] = [join(output, "class-path"), join(output, "driver")];
  build("java", "mvn", "--batch-mode", "--quiet", CLASS_PATH_GOAL, `-Dmdep.outputFile=${pathFile}`);
  const classPath = `${output}:${readFileSync(pathFile, "utf8")}`;
  const sources = readdirSync(join(import.meta.dir, "java")).filter((name) =>
    name.endsWith(".java"),
  );
  const flags = FRUGAL_JVM.map((flag) => `-J${flag}`);
  build("java", "javac", ...flags, "--release", "25", "-cp", classPath, "-d", output, ...sources);
  build("go", "go", "build", "-buildvcs=false", "-o", goDriver);
  return [
    {
      libraries: ["Jedis", "Lettuce", "Redisson"],
      command: ["java", ...FRUGAL_JVM, "-cp", classPath, "Driver"],
    },
    { libraries: ["go-redis", "rueidis"], command: [goDriver] },
  ];
}

export class Driver {
  readonly #child;
  readonly #calls = new Map<string, PromiseWithResolvers<string[]>>();
  #count = 0;

  constructor({ command: [program, ...words] }: DriverProgram) {
    this.#child = spawn(program!, words, { stdio: ["pipe", "pipe", "ignore"] });
    this.#child.on("exit", (status) => {
      for (const call of this.#calls.values())
        call.reject(new Error(`the driver ended with ${status}`));
    });
    createInterface(this.#child.stdout).on("line", (line) => {
      const [number, status, ...values] = line.trim().split(" ");
      const call = this.#calls.get(number!);
      if (status === "ok") call?.resolve(values);
      else call?.reject(new Error(values.join(" ")));
    });
  }

  /** Rejects with the library's error. */
  call(...words: string[]): Promise<string[]> {
    const number = `${++this.#count}`;
    const call = Promise.withResolvers<string[]>();
    const timer = setTimeout(() => call.reject(new Error("the call hangs")), CALL_MS_MAX).unref();
    this.#calls.set(number, call);
    this.#child.stdin.write(`${number} ${words.join(" ")}\n`);
    return call.promise.finally(() => {
      clearTimeout(timer);
      this.#calls.delete(number);
    });
  }

  stop(): void {
    this.#child.kill("SIGKILL");
  }
}
