/** BullMQ with its defaults: the worker with the argument `work`, else the producer. See queues.ts. */
import { appendFileSync, existsSync } from "node:fs";
import { createRequire } from "node:module";
import { setTimeout as sleep } from "node:timers/promises";

// Unlike import, require() looks in NODE_PATH.
const { Queue, Worker } = createRequire(import.meta.url)("bullmq");
const { QUEUE_URL, QUEUE_NOTES, QUEUE_STOP, QUEUE_PAUSE_MS } = process.env;
const url = new URL(QUEUE_URL);
const connection = {
  host: url.hostname,
  port: Number(url.port),
  db: Number(url.pathname.slice(1)),
};
const note = (line) => appendFileSync(QUEUE_NOTES, `${line}\n`);

if (process.argv[2] === "work") {
  const worker = new Worker("jobs", async ({ data }) => note(`ran ${data}`), { connection });
  worker.on("error", (error) => console.error(error.message));
} else {
  const queue = new Queue("jobs", { connection });
  queue.on("error", (error) => console.error(error.message));
  for (let number = 1; !existsSync(QUEUE_STOP); number++) {
    const job = `job-${`${number}`.padStart(7, "0")}`;
    try {
      await queue.add("note", job);
      note(`answered ${job}`);
    } catch (error) {
      note(`failed ${job} ${error.message}`);
    }
    await sleep(Number(QUEUE_PAUSE_MS));
  }
  await queue.close();
}
