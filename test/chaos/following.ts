/**
 * A cluster follows a redis-server during a campaign: a plain one by REPLICAOF, a sharded one by `dkv import --follow`.
 *
 * The source's counters and lists show a command that is lost or repeated. Its other keys expire soon and are prolonged at once,
 * so after a fault dkv gets their commands too late. A second full copy would hide all this, and is a failure itself.
 */
import { join } from "node:path";
import type { SimRandom } from "../sim/random.ts";
import { DKV } from "../support/dkv-program.ts";
import { runToolHere } from "../support/verify.ts";
import { type Address, ask, RespSocket } from "./clients/resp-socket.ts";
import type { Lab } from "./lab.ts";
import { OWN_ADDRESS } from "./lab-network.ts";
import { LabProcess } from "./lab-process.ts";

/** No cut concerns it. */
const SOURCE: Address = { host: OWN_ADDRESS, port: 7000 };
const KEYS = 50;
const PAUSE_MS = 50;
const EXPIRY_MS = "500";
const ASK_MS_MAX = 3000;
const WAIT_MS_MAX = 120_000;

const urlOf = ({ host, port }: Address) => `redis://${host}:${port}`;

/** Returns undefined if the server does not answer. */
function tell(address: Address, ...words: string[]) {
  return ask(address, words, ASK_MS_MAX).catch(() => undefined);
}

async function untilReply(wanted: string, address: Address, ...words: string[]): Promise<void> {
  for (const deadline = performance.now() + WAIT_MS_MAX; ; await Bun.sleep(PAUSE_MS)) {
    const reply = await tell(address, ...words);
    if (`${reply}`.startsWith(wanted)) return;
    if (performance.now() > deadline) throw new Error(`${words.join(" ")} still answers ${reply}`);
  }
}

export class Following {
  readonly #lab: Lab;
  readonly #random: SimRandom;
  readonly #source: LabProcess;
  readonly #importer: LabProcess;
  readonly #faults = new Set<string>();
  #clients: readonly Promise<void>[] = [];
  #rounds = 0;
  #refusals = 0;
  #isStopped = false;

  private constructor(lab: Lab, directory: string, random: SimRandom) {
    this.#lab = lab;
    this.#random = random;
    this.#source = new LabProcess(join(directory, "source.log"));
    this.#importer = new LabProcess(join(directory, "import.log"));
  }

  /** Resolves when the first copy is loaded. REQUIRES: the cluster is empty. */
  static async start(lab: Lab, directory: string, random: SimRandom): Promise<Following> {
    const following = new Following(lab, directory, random);
    await following.#start(directory);
    return following;
  }

  /** Cuts over, and returns what was wrong. */
  async finish(say: (line: string) => void): Promise<string[]> {
    this.#isStopped = true;
    await Promise.all(this.#clients);
    await this.#cutOver().then(say, (error: Error) =>
      this.#faults.add(`following: ${error.message}`),
    );
    if (this.#importer.hasCrashed) this.#faults.add(`the import: ${this.#importer.lastWords}`);
    await Promise.all([this.#importer.kill(), this.#source.kill()]);
    say(`${this.#rounds} rounds of writes followed, ${this.#refusals} writes of clients refused`);
    if (this.#refusals === 0) this.#faults.add("no write of a client was refused");
    return [...this.#faults];
  }

  get #node(): Address {
    return this.#lab.target.nodes[0]!.address;
  }

  async #start(directory: string): Promise<void> {
    this.#source.start([
      ...["redis-server", "--bind", SOURCE.host, "--port", `${SOURCE.port}`, "--dir", directory],
      ...["--protected-mode", "no", "--save", "", "--repl-backlog-size", "256mb"],
      ...["--repl-diskless-sync-delay", "0"],
    ]);
    await untilReply("OK", SOURCE, "SET", "phase", "copied");
    if (this.#lab.target.mode === "plain") {
      await untilReply("OK", this.#node, "REPLICAOF", SOURCE.host, `${SOURCE.port}`);
    } else {
      const target = ["-h", this.#node.host, "-p", `${this.#node.port}`];
      const follow = ["--follow", "--spool-dir", directory];
      this.#importer.start([...DKV, "import", urlOf(SOURCE), ...follow, ...target]);
    }
    await untilReply("copied", this.#node, "GET", "phase");
    await this.#catchUp("following");
    this.#clients = [this.#write(), this.#meddle()];
  }

  async #catchUp(phase: string): Promise<void> {
    await untilReply("OK", SOURCE, "SET", "phase", phase);
    await untilReply(phase, this.#node, "GET", "phase");
  }

  async #write(): Promise<void> {
    const socket = await RespSocket.open(SOURCE, WAIT_MS_MAX);
    for (; !this.#isStopped; await Bun.sleep(PAUSE_MS)) {
      const round = `${++this.#rounds}`;
      const key = this.#random.below(KEYS);
      const commands = [
        ["INCR", `counter-${key}`],
        ["RPUSH", `list-${key}`, round.padEnd(this.#random.magnitude(8, 8000), "x")],
        ["PERSIST", `expiring-${this.#rounds - 1}`],
        ["SET", `expiring-${round}`, "5", "PX", EXPIRY_MS],
        ["INCR", `expiring-${round}`],
      ];
      await Promise.all(commands.map((words) => socket.call(words)));
    }
    await socket.call(["PERSIST", `expiring-${this.#rounds}`]);
    socket.close();
  }

  async #meddle(): Promise<void> {
    for (; !this.#isStopped; await Bun.sleep(4 * PAUSE_MS)) {
      const { host, address } = this.#random.pick(this.#lab.target.nodes);
      const reply = await tell(address, "INCR", `counter-${this.#random.below(KEYS)}`);
      if (typeof reply === "number") this.#faults.add(`${host} takes a write while it is fed`);
      if (`${reply}`.startsWith("-READONLY")) this.#refusals++;
    }
  }

  /** Returns the report of `dkv verify`. */
  async #cutOver(): Promise<string> {
    await this.#catchUp("ended");
    if (this.#lab.target.mode === "plain")
      await untilReply("OK", this.#node, "REPLICAOF", "NO", "ONE");
    else if (!(await this.#importer.stop(WAIT_MS_MAX, "SIGINT")))
      throw new Error("the import does not end at Ctrl-C");
    const copies = /sync_full:(\d+)/.exec(`${await tell(SOURCE, "INFO", "stats")}`)?.[1];
    if (copies !== "1") throw new Error(`the source has sent ${copies} full copies`);
    const { status, stdout, stderr } = await runToolHere([
      "verify",
      urlOf(SOURCE),
      urlOf(this.#node),
    ]);
    if (status !== 0) throw new Error(`dkv differs from its source:\n${stdout}${stderr}`);
    await untilReply("OK", this.#node, "SET", "phase", "cut over");
    return stdout.trim();
  }
}
