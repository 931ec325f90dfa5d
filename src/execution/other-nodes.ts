/** What commands need so that the nodes of a plain cluster look like one server. In a sharded cluster each node stands for itself. */
import type { TopologyNode } from "../cluster/topology.ts";
import type { Client } from "./client.ts";
import type { Script } from "./lua/script.ts";

export interface NodeAnswer {
  readonly nodeId: string;
  /** In RESP2. */
  readonly reply: Buffer;
}

/** Implemented by routing/node-questions.ts. */
export interface OtherNodes {
  /** Has the other nodes run an encoded request. Returns the replies of those that answer in time; throws one that is an error. */
  ask(request: readonly Buffer[]): Promise<NodeAnswer[]>;
  /** Returns the newest frame of this set's writer, at a time after the call; undefined if no writer confirms one. For both modes. */
  writerIndex(): Promise<number | undefined>;
  /** Returns the reply of this set's writer, in RESP2; undefined if that is this node, or does not answer. For both modes. */
  askWriter(...words: string[]): Promise<Buffer | undefined>;
  /** Has a node run the client's command as its user, and never repeats it. Returns undefined if no reply comes. For both modes. */
  passOn(to: TopologyNode, client: Client, usersVersion: number): Promise<Buffer | undefined>;
}

/** Implemented by routing/shared-state/shared-state.ts. Broker.holdReply() waits until the other nodes have a change. */
export interface SharedChanges {
  /** Called after a script has entered this node's cache, or is now kept as SCRIPT LOAD does. */
  shareScript(script: Script): void;
  /** Called after SCRIPT FLUSH. */
  shareFlush(): void;
  /** Called after CONFIG REWRITE has succeeded. */
  shareRewrite(): void;
}
