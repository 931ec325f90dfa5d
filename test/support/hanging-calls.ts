/** Makes a system call of a running process hang, by strace. */

const HANG_MICROS = 600_000_000;

/** The calls of `threadIds` hang while `during` runs. Throws if strace cannot attach. */
export async function whileHanging<T>(
  threadIds: readonly string[],
  call: string,
  during: () => Promise<T>,
): Promise<T> {
  const delay = ["-e", `trace=${call}`, "-e", `inject=${call}:delay_enter=${HANG_MICROS}`];
  const strace = Bun.spawn(["strace", "-qq", "-o", "/dev/null", ...delay, "-p", threadIds.join()]);
  try {
    const result = await during();
    if (strace.exitCode) throw new Error(`strace has ended with ${strace.exitCode}`);
    return result;
  } finally {
    // The kernel detaches it, and the calls continue.
    strace.kill("SIGKILL");
    await strace.exited;
  }
}
