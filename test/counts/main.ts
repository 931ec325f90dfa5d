/**
 * Prints the work of each case of work.txt, as JSON. A process of its own: it replaces the runtime's copies before the source
 * takes them, and runs without the checks of DKV_INVARIANTS.
 */

const work = { lookups: 0, copied: 0 };
let isInHandler = false;

function count(prototype, method, name, amountOf) {
  const original = prototype[method];
  prototype[method] = function (...args) {
    const result = original.apply(this, args);
    if (isInHandler) work[name] += amountOf(result, ...args);
    return result;
  };
}

count(Buffer.prototype, "copy", "copied", (bytes) => bytes);
count(Uint8Array.prototype, "set", "copied", (_, source) => source.length);

const { Executor } = await import("../../src/execution/executor.ts");
const { Memtable } = await import("../../src/lsm/memtable/memtable.ts");
const { imageOf, StartingNode } = await import("../migration/load/starting-node.ts");
const { askValue, RawConnection } = await import("../support/raw-connection.ts");

count(Memtable.prototype, "find", "lookups", () => 1);

let store: import("../../src/store/store.ts").Store;
let loggedBytes = 0;
const { call } = Executor.prototype;
Executor.prototype.call = function (client, ...rest) {
  store = client.context.store;
  isInHandler = true;
  call.call(this, client, ...rest);
  isInHandler = false;
  loggedBytes += store.unitBytes;
};

const RUNS = 200;
const ELEMENTS = 5000;
const BATCH = 100;
const MIB = 1 << 20;

const noise = (length, seed) =>
  new Bun.CryptoHasher("sha512").update(`${seed}`).digest("base64").repeat(12).slice(0, length);

const wordsOf = (line, number) =>
  line
    .replaceAll("{n}", `${number}`.padStart(4, "0"))
    .replaceAll("{other}", `${(number * 1237) % ELEMENTS}`.padStart(4, "0"))
    .replace(/\{(\d+) B\}/g, (_, length) => noise(Number(length), number))
    .split(" ");

const numberOfRun = (run) => (run * 919) % ELEMENTS;

/** A line with `[…]` repeats that part for all elements. Any other is sent for the number of each run. */
function requestsOf(line) {
  const [head, repeated] = line.split(/ \[|\]/);
  if (repeated === undefined)
    return Array.from({ length: RUNS }, (_, run) =>
      wordsOf(line.replaceAll("{run}", `${run}`), numberOfRun(run)),
    );
  return Array.from({ length: ELEMENTS / BATCH }, (_, batch) => [
    ...head.split(" "),
    ...Array.from({ length: BATCH }, (_, at) => wordsOf(repeated, batch * BATCH + at)).flat(),
  ]);
}

/** Sends the lines, and flushes. Returns the bytes of all flushes so far. */
async function play(client, lines) {
  for (const words of lines.flatMap(requestsOf)) {
    const reply = await askValue(client, ...words);
    if (reply === null || `${reply}`.startsWith("-")) throw new Error(`${words[0]}: ${reply}`);
  }
  const counted = { ...work, logged: loggedBytes };
  const { segments } = store.caches;
  segments.flushAll();
  while (segments.unflushed.length > 1) await Promise.all([segments.flush(), Bun.sleep(1)]);
  const [, flushed] = /flush_bytes_written:(\d+)/.exec(await askValue(client, "INFO", "dkv"));
  return { ...counted, flushed: Number(flushed) };
}

async function measure([line, ...setUp]) {
  const node = new StartingNode(imageOf({}), ["--appendfsync", "no"]);
  // A command that meets a stall of the machine would run again in slices, and be counted twice.
  node.clock.monotonicMs = () => 1;
  node.parts.random = (bytes) => new Uint8Array(bytes).fill(7);
  Object.assign(node.parts.plan, { segmentBytes: 8 * MIB, segmentPoolBytes: 32 * MIB });
  await node.start();
  const client = await RawConnection.open(node.port);
  const { flushed } = await play(client, setUp);
  work.lookups = work.copied = loggedBytes = 0;
  const sums = await play(client, [line]);
  sums.flushed -= flushed;
  client.close();
  await node.stop();
  const means = Object.entries(sums).map(
    ([name, sum]) => `${name} ${Number((sum / RUNS).toFixed(1))}`,
  );
  return means.join(", ");
}

const results = {};
for (const block of (await Bun.file(`${import.meta.dir}/work.txt`).text()).split("\n\n").slice(1)) {
  const lines = block.split("\n----")[0].split("\n");
  results[lines[0]] = await measure(lines);
}
console.log(JSON.stringify(results));
process.exit(0);
