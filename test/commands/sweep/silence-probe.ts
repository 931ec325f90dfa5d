/**
 * A preload that measures the longest silence of a server: the most work between two signs of life, or turns of the event loop.
 * The command SILENCE replies it, with the place of the sign that ended it, and starts again.
 */
import { watchProgress } from "../../../src/base/progress.ts";

type Scheduling = (action: (...given: unknown[]) => void, ...rest: unknown[]) => unknown;

/** `workSoFar` never falls. A silence beyond `notable` gets its place. */
export async function probeSilence(workSoFar: () => number, notable: number): Promise<void> {
  let last = workSoFar();
  let longest = 0;
  let place = "";
  const onSign = (): void => {
    const silence = workSoFar() - last;
    last += silence;
    if (silence <= longest) return;
    longest = silence;
    if (silence > notable) place = callers();
  };
  watchProgress(onSign);
  for (const name of ["setImmediate", "setTimeout", "setInterval"] as const) {
    const schedule = globalThis[name] as Scheduling;
    const signing: Scheduling = (action, ...rest) =>
      schedule(
        (...given) => {
          onSign();
          action(...given);
        },
        ...rest,
      );
    Object.assign(globalThis, { [name]: signing });
  }
  const { Dispatcher } = await import("../../../src/execution/dispatch/dispatcher.ts");
  const { execute } = Dispatcher.prototype;
  Dispatcher.prototype.execute = function (client) {
    const { request, reply } = client;
    if (request.count !== 1 || request.latin1(0) !== "SILENCE") return execute.call(this, client);
    onSign();
    this.effect = "none";
    reply.bulkString(`${Math.round(longest)} ${place}`);
    [longest, place] = [0, ""];
    return undefined;
  };
}

function callers(): string {
  const places = new Error("a sign").stack!.matchAll(/\/src\/\S*\/(?!progress)([\w-]+\.ts:\d+)/g);
  return [...places].map(([, place]) => place).join(" < ");
}
