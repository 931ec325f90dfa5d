/** Four client libraries that count at the queues' address. Each reply has to be the next number (library-client.ts). */
import { join } from "node:path";
import { buildDrivers, Driver, type DriverProgram } from "../clients/campaign/drivers.ts";
import { LibraryClient } from "../clients/campaign/library-client.ts";
import { askAll } from "../support/dkv-cluster.ts";
import type { Packages } from "./packages.ts";
import { WireTap } from "./wire-tap.ts";

const DRIVERS = join(import.meta.dirname, "../clients/campaign");
const PAUSE_MS = 30;

/** Builds the programs in `output`. Returns them by library. */
export function counterPrograms(packages: Packages, output: string): Map<string, DriverProgram> {
  const all: DriverProgram[] = [
    { libraries: ["ioredis"], command: ["node", join(DRIVERS, "ioredis-driver.mjs")] },
    {
      libraries: ["redis-py"],
      command: [packages.python, join(DRIVERS, "redis_py_driver.py")],
    },
    ...buildDrivers(output),
  ];
  return new Map(
    ["ioredis", "redis-py", "go-redis", "Lettuce"].map((library) => [
      library,
      all.find(({ libraries }) => libraries.includes(library))!,
    ]),
  );
}

export class Counter {
  readonly library: string;
  readonly tap: WireTap;
  readonly client: LibraryClient;
  /** The errors that the library has raised. */
  readonly failures: string[] = [];
  rounds = 0;
  readonly #port: number;
  readonly #driver: Driver;
  readonly #counting: Promise<void>;
  #isOver = false;

  constructor(library: string, program: DriverProgram, port: number, isTuned: boolean) {
    this.library = library;
    this.#port = port;
    this.tap = new WireTap(port);
    this.#driver = new Driver(program);
    this.client = new LibraryClient(this.#driver, library, "gateway", isTuned);
    this.#counting = this.#count();
  }

  /** Ends the current round, and checks the counters without the library. */
  async finish(): Promise<void> {
    this.#isOver = true;
    await this.#counting;
    await this.client.audit((keys) =>
      askAll(
        this.#port,
        keys.map((key) => ["GET", key]),
      ),
    );
  }

  kill(): void {
    this.#isOver = true;
    this.#driver.stop();
    this.tap.close();
  }

  async #count(): Promise<void> {
    const note = ({ message }: Error) => void this.failures.push(message);
    await this.client.open([this.tap.ports.producer]).catch(note);
    while (!this.#isOver) {
      await this.client.work().then(() => this.rounds++, note);
      await Bun.sleep(PAUSE_MS);
    }
  }
}
