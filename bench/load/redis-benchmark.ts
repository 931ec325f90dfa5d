/**
 * Load from redis-benchmark, the C generator that ships with Redis: cheap enough not to be the limit on one core.
 *
 * It runs one command at a time, so the mix is not its work. Keys are `key:` + 12 digits (`counter:` for INCR), uniform
 * over the key space. redis-benchmark 7 ends with status 1 at the first error reply, which fails the run.
 */

import { SetupError } from "../harness.ts";

export interface RedisBenchmarkRun {
  executable: string;
  port: number;
  /** One of its own tests, or a command in which __rand_int__ stands for a number below `keyspace`. */
  test: "set" | "get" | "incr" | "mset" | readonly string[];
  pipeline: number;
  valueBytes: number;
  keyspace: number;
  connections: number;
  requests: number;
  threads: number;
  /** The client's certificate; undefined: no TLS. */
  tls?: { certFile: string; keyFile: string; authorityFile: string } | undefined;
  /** Undefined: the user `default`. */
  login?: { name: string; password: string } | undefined;
  /** Each request has a connection of its own. */
  isReconnecting?: boolean;
}

export interface LoadResult {
  operations: number;
  seconds: number;
  p50Ms: number;
  p99Ms: number;
}

/** Runs the test to its end. */
export async function runRedisBenchmark(run: RedisBenchmarkRun): Promise<LoadResult> {
  // A multiple of what one turn of all connections sends: none idles at the end.
  const turn = run.connections * run.pipeline;
  const requests = Math.max(1, Math.round(run.requests / turn)) * turn;
  const { tls } = run;
  const args = [
    ...["-h", "127.0.0.1", "-p", String(run.port), "-n", String(requests)],
    ...["-c", String(run.connections), "-P", String(run.pipeline), "-r", String(run.keyspace)],
    ...["-d", String(run.valueBytes), "--csv"],
    ...(run.threads > 1 ? ["--threads", String(run.threads)] : []),
    ...(tls
      ? ["--tls", "--cacert", tls.authorityFile, "--cert", tls.certFile, "--key", tls.keyFile]
      : []),
    ...(run.login ? ["--user", run.login.name, "-a", run.login.password] : []),
    ...(run.isReconnecting === true ? ["-k", "0"] : []),
    ...(typeof run.test === "string" ? ["-t", run.test] : run.test),
  ];
  const generator = Bun.spawn([run.executable, ...args], { stdout: "pipe", stderr: "pipe" });
  const [output, errors] = await Promise.all([
    new Response(generator.stdout).text(),
    new Response(generator.stderr).text(),
    generator.exited,
  ]);
  const result = parseCsv(output, requests);
  if (generator.exitCode !== 0 || result === undefined) {
    throw new SetupError(
      `redis-benchmark ${args.join(" ")} failed: ${errors.trim() || output.trim()}`,
    );
  }
  return result;
}

/** The last line is `"test","rps","avg","min","p50","p95","p99","max"`; latencies in milliseconds. */
export function parseCsv(output: string, requests: number): LoadResult | undefined {
  const fields = [...(output.trim().split("\n").at(-1) ?? "").matchAll(/"([^"]*)"/g)];
  const numbers = fields.slice(-7).map((field) => Number(field[1]));
  const [rate, , , p50Ms, , p99Ms] = numbers;
  if (rate === undefined || p50Ms === undefined || p99Ms === undefined) return undefined;
  // It counts whole milliseconds, and a few requests may take less than one.
  if (fields.at(-7)?.[1] === "inf") return { operations: requests, seconds: 0.001, p50Ms, p99Ms };
  if (!(rate > 0)) return undefined;
  return { operations: requests, seconds: requests / rate, p50Ms, p99Ms };
}
