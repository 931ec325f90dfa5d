/**
 * Gives the owner of a script's keys the text that this node has. A forwarded EVALSHA brings the text along until the writer of
 * that set and epoch has answered one, and once for each lane that is sent again.
 *
 * A script of SCRIPT LOAD is loaded at the owner, too, so that other scripts do not push it out. Any other one is sent as EVAL.
 *
 * In a plain cluster no text goes along: the writer has all scripts (shared-state/shared-state.ts), and its SCRIPT FLUSH has to count.
 */

import type { CurrentTopology } from "../cluster/current-topology.ts";
import type { TopologySet } from "../cluster/topology.ts";
import type { CommandSpec } from "../execution/table/command-table.ts";
import type { Request } from "../resp/request.ts";
import { encodeRequest } from "../resp/request-encoder.ts";
import type { ForwardPlan } from "./lane.ts";

interface KnownScript {
  readonly name: string;
  readonly source: Buffer;
}

/** The scripts of this node, by SHA-1. */
export interface KnownScripts {
  find(bytes: Buffer, start: number, end: number): KnownScript | undefined;
  isLoaded(script: KnownScript): boolean;
}

const MINUS = 0x2d;
const CRLF = Buffer.from("\r\n");

function encodeLoad({ source }: KnownScript): Buffer[] {
  return [Buffer.from(`*3\r\n$6\r\nSCRIPT\r\n$4\r\nLOAD\r\n$${source.length}\r\n`), source, CRLF];
}

function withLoad(plan: ForwardPlan, script: KnownScript): ForwardPlan {
  return { ...plan, bytes: [...encodeLoad(script), ...plan.bytes], requests: plan.requests + 1 };
}

/** The request is gone by now, so the text cannot take the place of its SHA-1. */
function planAgain(plan: ForwardPlan, script: KnownScript, brought: Set<string>): ForwardPlan {
  const next = brought.has(script.name) ? plan : withLoad(plan, script);
  brought.add(script.name);
  return { ...next, again: (later) => planAgain(plan, script, later) };
}

function encodeWithText(spec: CommandSpec, request: Request, { source }: KnownScript): Buffer[] {
  const name = spec.name.replace("sha", "");
  const [first, ...rest] = encodeRequest(
    request,
    Array.from({ length: request.count - 2 }, (_, index) => index + 2),
  );
  const head = Buffer.from(
    `*${request.count}\r\n$${name.length}\r\n${name}\r\n$${source.length}\r\n`,
  );
  // The line end behind the count of the other arguments now ends the text.
  return [Buffer.concat([head, source, first!.subarray(first!.indexOf("\r"))]), ...rest];
}

export class ScriptTexts {
  readonly #scripts: KnownScripts;
  readonly #topology: CurrentTopology;
  /** For each script and set, the epoch whose writer has it: as loaded, and as evaluated. */
  readonly #loaded = new WeakMap<KnownScript, Map<string, number>>();
  readonly #evaluated = new WeakMap<KnownScript, Map<string, number>>();

  constructor(scripts: KnownScripts, topology: CurrentTopology) {
    this.#topology = topology;
    this.#scripts = scripts;
  }

  /** Encodes a command of a transaction. The text always goes along: NOSCRIPT would leave the transaction half done. */
  encode(spec: CommandSpec, request: Request): Buffer[] {
    const script = this.#scriptOf(spec, request);
    return script === undefined ? encodeRequest(request) : encodeWithText(spec, request, script);
  }

  /** Returns the plan of a single command, with the text if the set may lack it. */
  complete(
    plan: ForwardPlan,
    spec: CommandSpec,
    request: Request,
    set: TopologySet | undefined,
  ): ForwardPlan {
    const script = this.#scriptOf(spec, request);
    if (script === undefined) return plan;
    const isLoaded = this.#scripts.isLoaded(script);
    const withText = (): ForwardPlan =>
      isLoaded ? withLoad(plan, script) : { ...plan, bytes: encodeWithText(spec, request, script) };
    if (set?.writer === undefined) return withText();
    const known = isLoaded ? this.#loaded : this.#evaluated;
    const epochs = known.get(script) ?? new Map<string, number>();
    known.set(script, epochs);
    return {
      ...(epochs.get(set.id) === set.epoch ? plan : withText()),
      again: (brought) => planAgain(plan, script, brought),
      finish(reply) {
        if (reply[0] === MINUS) epochs.delete(set.id);
        else epochs.set(set.id, set.epoch);
        plan.finish(reply);
      },
    };
  }

  /** Returns false if complete() would leave the plan of any such command as it is. */
  concerns(spec: CommandSpec): boolean {
    return spec.namesScriptBySha && !this.#topology.isPlain;
  }

  #scriptOf(spec: CommandSpec, { bytes, starts, ends }: Request): KnownScript | undefined {
    if (!this.concerns(spec)) return undefined;
    return this.#scripts.find(bytes, starts[1]!, ends[1]!);
  }
}
