/**
 * Clients that keep books (sim/once/own-books.ts) through a gateway during a campaign. The gateway has a host of its own, so cuts
 * reach it. It is never stopped. Each client keeps its one connection, and every command gets its true reply or a refusal.
 * An outcome may stay unknown only after the time limit.
 */
import { holdsWithin } from "../../scripts/start/waiting.ts";
import type { Reply } from "../sim/cluster/client-link.ts";
import type { Pipeline } from "../sim/cluster/own-keys.ts";
import { OwnBooks } from "../sim/once/own-books.ts";
import type { SimRandom } from "../sim/random.ts";
import type { ReplyValue } from "../support/raw-connection.ts";
import { type Address, ask, RespSocket } from "./clients/resp-socket.ts";
import type { LabProcess } from "./lab-process.ts";

export const GATEWAY_HOST = "gateway";

export interface LabGateway {
  readonly address: Address;
  readonly process: LabProcess;
}

export interface GatewayCounts {
  readonly done: number;
  readonly refused: number;
  /** As the gateway has counted the writes without a reply. */
  readonly settled: number;
  readonly unknown: number;
}

const CLIENTS = 4;
const PIPELINE_MAX = 12;
const PAUSE_MS = 150;
const TIME_LIMIT_MS = 30_000;
const TIMEOUT_MS = 180_000;
const REFUSAL =
  /^-(TRYAGAIN|NOREPLICAS|BUSY|MISCONF|EXECABORT|(ERR|UNKNOWN) two (primaries|writers)) /;
const DAMAGE = /^-.*on the disk is damaged/;

export class GatewayBooks {
  readonly #gateway: LabGateway;
  readonly #clients: Promise<void>[];
  readonly #faults: string[] = [];
  readonly counts = { done: 0, refused: 0, settled: 0, unknown: 0 };
  #writes = true;

  static async start(gateway: LabGateway, random: SimRandom): Promise<GatewayBooks> {
    const serves = async () =>
      (await ask(gateway.address, ["PING"], 1000).catch(String)) === "PONG";
    if (!(await holdsWithin(TIMEOUT_MS, serves, 100)))
      throw new Error(`the gateway does not serve:\n${gateway.process.lastWords}`);
    return new GatewayBooks(gateway, random);
  }

  private constructor(gateway: LabGateway, random: SimRandom) {
    this.#gateway = gateway;
    this.#clients = Array.from({ length: CLIENTS }, (_, id) =>
      this.#keepBooks(id, random.fork(`${id}`)).catch((error) => {
        this.#faults.push(`a client of the gateway: ${error}`);
      }),
    );
  }

  /** Ends the clients and the gateway, and returns the faults. REQUIRES: the cluster is whole. */
  async finish(): Promise<string[]> {
    const { address, process } = this.#gateway;
    this.#writes = false;
    await Promise.all(this.#clients);
    const info = `${await ask(address, ["INFO", "everything"], TIMEOUT_MS).catch(String)}`;
    for (const name of ["settled", "unknown"] as const)
      this.counts[name] = Number(new RegExp(`cluster_forwards_${name}:(\\d+)`).exec(info)?.[1]);
    if (process.hasCrashed) this.#faults.push(`the gateway has ended:\n${process.lastWords}`);
    await process.kill();
    return this.#faults;
  }

  async #keepBooks(id: number, random: SimRandom): Promise<void> {
    const books = new OwnBooks(id, random, () => undefined);
    const connect = () => RespSocket.open(this.#gateway.address, TIMEOUT_MS);
    let socket = await connect();
    while (this.#writes) {
      await this.#play(socket, books.pipeline(random.magnitude(1, PIPELINE_MAX)));
      if (socket.isClosed) socket = await connect();
      await Bun.sleep(random.below(PAUSE_MS));
    }
    const isRead = await holdsWithin(
      TIMEOUT_MS,
      () => this.#play(socket, books.readAll()),
      PAUSE_MS,
    );
    socket.close();
    if (!isRead) throw new Error("its books cannot be read");
  }

  /** Returns true if all commands were done. */
  async #play(socket: RespSocket, { commands, check }: Pipeline): Promise<boolean> {
    const startMs = performance.now();
    const ended = () => "-UNKNOWN the connection has ended";
    const values = await Promise.all(commands.map((words) => socket.call(words).catch(ended)));
    const waitedMs = Math.round(performance.now() - startMs);
    const replies = values.map(replyOf);
    const doubt = replies.find(
      ({ outcome, value }) => outcome === "unknown" && !DAMAGE.test(`${value}`),
    );
    if (doubt !== undefined && (waitedMs < TIME_LIMIT_MS || waitedMs >= TIMEOUT_MS))
      throw new Error(`${doubt.value} after ${waitedMs} ms`);
    check(replies);
    for (const { outcome } of replies) if (outcome !== "unknown") this.counts[outcome]++;
    return replies.every(({ outcome }) => outcome === "done");
  }
}

function replyOf(value: ReplyValue): Reply {
  const text = typeof value === "string" ? value : "";
  const isUnknown = text.startsWith("-UNKNOWN ") || DAMAGE.test(text);
  const other = isUnknown ? "unknown" : "done";
  return {
    outcome: REFUSAL.test(text) ? "refused" : other,
    value,
    movedTo: undefined,
    node: undefined,
  };
}
