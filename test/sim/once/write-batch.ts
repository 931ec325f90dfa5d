/**
 * Forwards a batch of writes, each over its own connection, four times: undisturbed, with units that are taken back at their receipt,
 * with a writer that dies before the commit, and with one that dies between commit and reply.
 * Replies and data have to be equal, apart from the times in them.
 *
 * With `isDirect` the clients are the writer's own. It stays up, and its successor has all of the batch or none. In that case each
 * write has to be refused, and the data to be as before. Only a blocking command runs again.
 */
import { type CommandSpec, FLAG_BLOCKING } from "../../../src/execution/table/command-table.ts";
import { LOST } from "../../../src/execution/withdraw-replies.ts";
import { FRAME_SHARED } from "../../../src/store/units/interrupt.ts";
import { LIBRARY, SCRIPT } from "../../commands/generated/command-forms.ts";
import {
  isError,
  SampleValues,
  type Size,
  sampleKey,
  samplesOf,
  TAG,
  type Words,
} from "../../commands/generated/sample-values.ts";
import type { ClientLink } from "../cluster/client-link.ts";
import type { ClusterServer } from "../cluster/cluster-server.ts";
import { expectSituation, interruptReceipts, logOf } from "./scene.ts";
import type { Exchange, Stage } from "./stage.ts";
import { WRITES, type WriteCase, WriteCases } from "./write-cases.ts";

/** Milliseconds of the simulator's years. */
const TIME = /\b1\d{12}\b/g;
const STEP_MS = 20;
const RUN_MS_MAX = 600;
const SHOWN_CHARACTERS = 150;

export interface BatchOptions {
  /** Of the samples; by default small ones of all types. */
  readonly size?: Size;
  readonly types?: string[];
  readonly database?: number;
  readonly protocol?: 2 | 3;
  readonly isInTransaction?: boolean;
  readonly isDirect?: boolean;
}

interface Result {
  readonly before: string;
  readonly reply: string;
  readonly after: string;
}

const DISTURBANCES = [
  "taken back at its receipt",
  "before the commit",
  "between commit and reply",
] as const;
const DIRECT_DISTURBANCES = ["kept by the successor", "lost with the role"] as const;
type Disturbance = (typeof DISTURBANCES | typeof DIRECT_DISTURBANCES)[number];

export class WriteBatch {
  readonly cases: WriteCases;
  readonly #stage: Stage;
  readonly #options: BatchOptions;

  constructor(stage: Stage, options: BatchOptions = {}) {
    this.#stage = stage;
    this.#options = options;
    const dumps = [
      ["DUMP", sampleKey("sortedset", options.size ?? "small")],
      ["FUNCTION", "DUMP"],
    ];
    const [payload, libraries] = stage.ask(this.#reset(), dumps).map(({ value }) => `${value}`);
    this.cases = new WriteCases(new SampleValues(payload!, libraries!));
  }

  /** Returns the differences. */
  faultsOf(cases: readonly WriteCase[]): string[] {
    const calm = this.#run(cases, undefined);
    const titleOf = (at: number) => cases[at]!.request.join(" ").slice(0, 60);
    const faults = calm.flatMap(({ before, reply, after }, at) =>
      before === after ? [`${titleOf(at)} changes nothing, and answers ${shown(reply)}`] : [],
    );
    if (faults.length > 0) return faults;
    for (const disturbance of this.#options.isDirect ? DIRECT_DISTURBANCES : DISTURBANCES)
      for (const [at, result] of this.#run(cases, disturbance).entries())
        for (const part of ["reply", "after"] as const) {
          const refused = { reply: LOST.write.toString(), after: result.before };
          const isRefused =
            disturbance === "lost with the role" && !cases[at]!.spec.has(FLAG_BLOCKING);
          const due = isRefused ? refused : calm[at]!;
          const [found, expected] = [result[part], due[part]];
          if (found === expected) continue;
          faults.push(
            `${titleOf(at)}, ${disturbance}: ${part} ${shown(found)}, not ${shown(expected)}`,
          );
        }
    return faults;
  }

  #run(cases: readonly WriteCase[], disturbance: Disturbance | undefined): Result[] {
    const stage = this.#stage;
    const { database = 0, protocol = 2, isInTransaction, isDirect } = this.#options;
    const direct = this.#reset();
    this.#prepare(
      direct,
      cases.flatMap(({ setup }) => setup),
    );
    const before = this.#look(direct, cases);
    const links = stage.connect(isDirect ? stage.writerOf(TAG) : stage.spare, cases.length);
    const greeting = [
      ["HELLO", `${protocol}`],
      ["SELECT", `${database}`],
    ];
    for (const exchange of links.map((link) => stage.send(link, greeting)))
      stage.repliesOf(exchange);
    stage.ask(links[0]!, [["SCRIPT", "LOAD", SCRIPT]]);
    const requests = cases.map(({ request }) =>
      isInTransaction ? [["MULTI"], request, ["EXEC"]] : [request],
    );
    const send = () => requests.map((each, at) => stage.send(links[at]!, each));
    const replies = this.#disturb(cases, disturbance, send);
    for (const link of [direct, ...links]) link.abort();
    const after = this.#look(this.#connect(), cases);
    return cases.map((_, at) => ({
      before: before[at]!,
      reply: masked(replies[at]!),
      after: after[at]!,
    }));
  }

  /** Returns the replies. */
  #disturb(
    cases: readonly WriteCase[],
    disturbance: Disturbance | undefined,
    send: () => Exchange[],
  ): string[] {
    if (disturbance === undefined) return this.#repliesOf(send());
    if (this.#options.isDirect) return this.#depose(disturbance === "kept by the successor", send);
    if (disturbance !== "taken back at its receipt")
      return this.#kill(cases, disturbance === "between commit and reply", send);
    const numbers = interruptReceipts(this.#stage.writerOf(TAG), FRAME_SHARED);
    const replies = this.#repliesOf(send());
    expectSituation(numbers.size >= cases.length, "each write is taken back");
    return replies;
  }

  #repliesOf(exchanges: readonly Exchange[]): string[] {
    return exchanges.map((exchange) => this.#stage.repliesOf(exchange).at(-1)!.text ?? "no reply");
  }

  #depose(isKept: boolean, send: () => Exchange[]): string[] {
    const stage = this.#stage;
    const writer = stage.writerOf(TAG);
    const replicas = stage.replicasOf(writer);
    if (isKept) stage.cut(replicas, [writer]);
    else stage.loseFrames(writer);
    const sent = send();
    stage.pass(RUN_MS_MAX);
    const { newestIndex } = logOf(writer);
    const isCopied = replicas.every(({ member }) => member!.lastIndex === newestIndex);
    expectSituation(isCopied === isKept, `the replicas ${isKept ? "have" : "lack"} the writes`);
    stage.isolate(writer);
    stage.writerOf(TAG, writer);
    stage.heal();
    return this.#repliesOf(sent);
  }

  #kill(cases: readonly WriteCase[], isCommitted: boolean, send: () => Exchange[]): string[] {
    const stage = this.#stage;
    const writer = stage.writerOf(TAG);
    const callsAt = (server: ClusterServer) => cases.map(({ spec }) => callsOf(server, spec));
    const counts = new Map(stage.nodes.up.map((server) => [server, callsAt(server)]));
    const runAt = (server: ClusterServer) =>
      cases.filter(({ spec }, at) => callsOf(server, spec) > counts.get(server)![at]!);
    if (!isCommitted) stage.loseFrames(writer);
    const sent = send();
    // A long request needs the way back, since the writer asks for its pieces.
    stage.until(() => runAt(writer).length > 0, "the first write has run");
    if (isCommitted) stage.cut([writer], [stage.spare]);
    for (let ms = 0; ms < RUN_MS_MAX && runAt(writer).length < cases.length; ms += STEP_MS)
      stage.pass(STEP_MS);
    stage.pass(STEP_MS);
    const unrun = cases.filter((each) => !runAt(writer).includes(each));
    expectSituation(unrun.length === 0, `the writer has run ${namesOf(unrun)}`);
    if (isCommitted)
      stage.until(
        () => writer.member!.commitIndex === logOf(writer).newestIndex,
        "all is committed",
      );
    stage.kill(writer);
    const replies = this.#repliesOf(sent);
    // Data does not show the repeat of a write such as SET.
    const repeated = runAt(stage.writerOf(TAG));
    if (isCommitted && repeated.length > 0) throw new Error(`run twice: ${namesOf(repeated)}`);
    stage.heal();
    return replies;
  }

  #connect(): ClientLink {
    const stage = this.#stage;
    const [link] = stage.connect(stage.writerOf(TAG));
    stage.ask(link!, [["SELECT", `${this.#options.database ?? 0}`]]);
    return link!;
  }

  /** Returns a connection to the writer, which then has only the samples. */
  #reset(): ClientLink {
    const link = this.#connect();
    const empty = [["FLUSHALL"], ["FUNCTION", "FLUSH"], ["FUNCTION", "LOAD", LIBRARY]];
    this.#prepare(link, [
      ...empty,
      ...samplesOf(this.#options.size ?? "small", this.#options.types),
    ]);
    return link;
  }

  #prepare(link: ClientLink, requests: readonly Words[]): void {
    const replies = this.#stage.ask(link, requests);
    const at = replies.findIndex(({ value }) => isError(value));
    if (at >= 0) throw new Error(`${shown(requests[at]!.join(" "))}: ${replies[at]!.value}`);
  }

  #look(link: ClientLink, cases: readonly WriteCase[]): string[] {
    const texts = this.#stage
      .ask(
        link,
        cases.flatMap(({ view }) => view),
      )
      .map(({ text }) => text);
    return cases.map(({ view }) => masked(texts.splice(0, view.length).join("")));
  }
}

/** A forwarder may send EVALSHA as EVAL. */
function callsOf(server: ClusterServer, spec: CommandSpec): number {
  const specs = spec.isScript ? WRITES.filter(({ isScript }) => isScript) : [spec];
  return specs.reduce((sum, each) => sum + server.callsOf(each), 0);
}

const masked = (text: string): string => text.replace(TIME, "<time>");
const shown = (text: string): string => JSON.stringify(text.slice(0, SHOWN_CHARACTERS));
const namesOf = (cases: readonly WriteCase[]): string => cases.map(({ spec }) => spec.name).join();
