/**
 * The routes of the page's demo. Only a playground has them. Each one answers with the DemoState after its work.
 *
 *     demo            nothing more
 *     demo-start      begins a load (playground-load.ts)
 *     demo-stop       ends it
 *     demo-count      reads its writes back
 *     demo-kill       ends the writer of { setId } without warning
 *     demo-restart    starts the stopped nodes
 *
 * The load writes and reads as the user that has started it. Its clients are connected to the playground's front, which forwards
 * each command to the key's writer over the peer port.
 */

import { z } from "zod";
import type { Clock } from "../../base/clock.ts";
import { type SlotHash, slotOfName } from "../../base/slots/slot.ts";
import type { TopologySet } from "../../cluster/topology.ts";
import {
  bodyOf,
  type ConsoleCall,
  ConsoleError,
  type ConsoleRoute,
  type ConsoleRoutes,
  requireRight,
} from "../../console/api/call.ts";
import type { DemoBounds, DemoState } from "../../console/api/demo-state.ts";
import { ReplySplitter } from "../../resp/reply-splitter.ts";
import { encodeCommand } from "../../resp/request-encoder.ts";
import type { LocalClient } from "../../server/local-client.ts";
import type { Server } from "../../server/server.ts";
import { decodeReply, type ReplyValue } from "../../tools/client/reply-value.ts";
import type { DemoLink } from "./ledger.ts";
import { DemoLoad } from "./load.ts";
import { PLAYGROUND_HOST, type Playground } from "./playground.ts";

const BOUNDS: DemoBounds = { keysMax: 100_000, durationMsMax: 180_000 };
const LOAD_ID_BYTES = 4;
const CONFLICT = 409;

const killBody = z.object({ setId: z.string() });

export interface DemoParts {
  readonly playground: Playground;
  readonly slotHash: SlotHash;
  readonly clock: Clock;
  random(bytes: number): Uint8Array;
  onFatal(error: Error): void;
}

/** A connection to the front. It moves with the front between two requests. */
class FrontLink implements DemoLink {
  readonly #playground: Playground;
  readonly #userName: string;
  #server: Server | undefined = undefined;
  #client: LocalClient | undefined = undefined;

  constructor(playground: Playground, userName: string) {
    this.#playground = playground;
    this.#userName = userName;
  }

  async ask(commands: readonly (readonly string[])[]): Promise<ReplyValue[]> {
    // The front may have closed its store.
    if (this.#playground.isStopping) return [];
    const client = this.#connect();
    if (client === undefined)
      return commands.map(() => new Error("NOPERM the user of the load does not exist any more"));
    const replies: ReplyValue[] = [];
    const splitter = new ReplySplitter((reply) => replies.push(decodeReply(reply)));
    const sent = client.send(Buffer.concat(commands.map(encodeCommand)));
    while (replies.length < commands.length) {
      const chunk = await client.read();
      if (chunk === undefined) break;
      splitter.push(chunk);
    }
    await sent;
    return replies;
  }

  close(): void {
    this.#client?.close();
  }

  #connect(): LocalClient | undefined {
    const { front } = this.#playground;
    if (front === this.#server && this.#client?.hasEnded === false) return this.#client;
    this.#client?.close();
    this.#server = front;
    const user = front.context.users.named(this.#userName);
    this.#client = user && front.localClient(user, PLAYGROUND_HOST, 0, () => undefined);
    return this.#client;
  }
}

export class Demo {
  readonly #parts: DemoParts;
  #load: DemoLoad | undefined = undefined;

  constructor(parts: DemoParts) {
    this.#parts = parts;
  }

  get routes(): ConsoleRoutes {
    const { playground, onFatal } = this.#parts;
    return {
      demo: this.#route("cluster|nodes", () => undefined),
      "demo-start": this.#route("set", ({ user }) => this.#start(user.name)),
      "demo-stop": this.#route("set", () => this.#load?.stop()),
      "demo-count": this.#route("get", () => this.#load?.count()),
      "demo-kill": this.#route("shutdown", (call) => this.#kill(bodyOf(call, killBody).setId)),
      "demo-restart": this.#route("shutdown", () => playground.startStopped().catch(onFatal)),
    };
  }

  onWriter({ id, writer }: TopologySet): void {
    this.#load?.noteWriter(id, writer!.port);
  }

  /** Returns a route for the users that may run `command`, and CLUSTER NODES: the answer names the sets and their writers. */
  #route(command: string, act: (call: ConsoleCall) => unknown): ConsoleRoute {
    return async (call) => {
      for (const needed of [command, "cluster|nodes"]) requireRight(call, needed);
      await act(call);
      return this.#state();
    };
  }

  #state(): DemoState {
    const { topology, ports, runningPorts } = this.#parts.playground;
    const sets = [...new Set(topology.runs.map(({ set }) => set))];
    return {
      bounds: BOUNDS,
      sets: sets.map((set) => ({
        id: set.id,
        writerPort: set.writer?.port,
        obstacle: this.#whyNoKill(set),
      })),
      stoppedPorts: ports.filter((port) => !runningPorts.includes(port)),
      load: this.#load?.state,
    };
  }

  #start(userName: string): void {
    const { playground, slotHash, clock, random, onFatal } = this.#parts;
    if (this.#load?.isRunning === true) throw new ConsoleError(CONFLICT, "A load is running.");
    this.#load = new DemoLoad({
      id: Buffer.from(random(LOAD_ID_BYTES)).toString("hex"),
      bounds: BOUNDS,
      clock,
      connect: () => new FrontLink(playground, userName),
      setIdOf: (key) => playground.topology.ownerOf(slotOfName(key, slotHash))?.id ?? "",
      onFatal,
    });
  }

  #kill(setId: string): void {
    const { playground } = this.#parts;
    const set = playground.topology.sets.find(({ id }) => id === setId);
    if (set === undefined) throw new ConsoleError(400, "There is no such replica set.");
    const obstacle = this.#whyNoKill(set);
    if (obstacle !== undefined) throw new ConsoleError(CONFLICT, obstacle);
    if (this.#load?.isRunning !== true)
      throw new ConsoleError(CONFLICT, "The load measures the failover: start it first.");
    const { port } = set.writer!;
    this.#load.noteKill(set.id, port);
    playground.kill(port);
  }

  /** A writer is killed only if its set can replace it. So a node is always left for the page. */
  #whyNoKill({ writer, replicas, writeQuorum }: TopologySet): string | undefined {
    const { runningPorts } = this.#parts.playground;
    if (writer === undefined || !runningPorts.includes(writer.port))
      return "The set has no primary now.";
    if (replicas.length < writeQuorum)
      return "The set is too small to replace its primary: start the playground with --nodes 3.";
    const running = replicas.filter(({ port }) => runningPorts.includes(port));
    if (running.length < writeQuorum)
      return `The set needs ${writeQuorum} other nodes to replace its primary: start the stopped ones first.`;
    if (running.filter(({ health }) => health === "online").length < writeQuorum)
      return "A node of the set is catching up: wait a moment.";
    return undefined;
  }
}
