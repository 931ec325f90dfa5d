/** A slow way to the target of MIGRATE. */
/** Passes bytes between dkv and a target. Each reply takes some milliseconds, and during() keeps them back. */
import { until } from "../../support/dkv-cluster.ts";
import { run } from "./export-support.ts";

export class Gate {
  readonly #listener: Bun.TCPSocketListener<Promise<Bun.Socket>>;
  #opened: PromiseWithResolvers<void> | undefined = undefined;
  /** The text of a request from which on replies are kept. */
  #awaited: string | undefined = undefined;

  constructor(targetPort: number) {
    const hostname = "127.0.0.1";
    this.#listener = Bun.listen<Promise<Bun.Socket>>({
      hostname,
      port: 0,
      socket: {
        open: (client) => {
          const data = async (_: unknown, chunk: Buffer): Promise<void> => {
            const reply = Buffer.from(chunk);
            await this.#opened?.promise;
            await Bun.sleep(3);
            client.write(reply);
          };
          client.data = Bun.connect({ hostname, port: targetPort, socket: { data } });
        },
        data: async (client, chunk) => {
          const request = Buffer.from(chunk);
          if (this.#awaited !== undefined && request.includes(this.#awaited))
            this.#opened ??= Promise.withResolvers();
          (await client.data).write(request);
        },
        close: async (client) => void (await client.data).end(),
      },
    });
  }

  get port(): number {
    return this.#listener.port;
  }

  /** Runs `meanwhile` while the requests wait for the reply to their RESTORE. Returns their replies. */
  async during(
    port: number,
    lines: readonly string[],
    meanwhile: () => Promise<unknown>,
    awaited = "RESTORE",
  ) {
    this.#awaited = awaited;
    const replies = run(port, ...lines);
    await until("a RESTORE has passed", async () => this.#opened !== undefined);
    await meanwhile();
    this.#awaited = undefined;
    this.#opened!.resolve();
    this.#opened = undefined;
    return await replies;
  }

  stop(): void {
    this.#listener.stop(true);
  }
}
