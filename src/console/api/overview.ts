/**
 * The route `overview`: the whole cluster as this node sees it, with the figures of every node.
 *
 * Each part needs the right to the command that shows the same: figures INFO, other nodes and events CLUSTER NODES, waiting
 * moves CLUSTER MOVES. INFO tells every user the same, so users with that right share the nodes' answers.
 *
 * A page calls often, so that it shows a change of the topology soon. Most calls to a large cluster find nothing new, and get
 * a short answer.
 */
import type { SetRisk } from "../../base/placement/failure-domains.ts";
import { nodesOf, type Topology } from "../../cluster/topology.ts";
import { summaryFields } from "../../commands/admin/info/summary.ts";
import { sectionText } from "../../commands/admin/info/text.ts";
import type { ServerContext } from "../../execution/handler.ts";
import { findingsOf } from "../../health/findings.ts";
import {
  type Observation,
  type ObservedNode,
  type ObservedSet,
  withAnswers,
} from "../../health/observation.ts";
import { mayUse } from "../../http/access.ts";
import { ownIdOf, placementAt } from "../../http/placed-nodes.ts";
import type { ConsoleCall } from "./call.ts";
import type {
  Overview,
  OverviewNode,
  OverviewRisk,
  OverviewSet,
  UnchangedOverview,
} from "./overview-answer.ts";
import { ClusterHistory } from "./overview-events.ts";
import { movesUnderWay, PlannedMoves, restOf } from "./overview-moves.ts";
import { type AskNode, everyMsFor, FigureSurvey, type Standings } from "./overview-survey.ts";

type Right = Overview["lacks"][number];

/** The state that all pages of one node share. */
interface Watch {
  readonly history: ClusterHistory;
  readonly survey: FigureSurvey;
  readonly planned: PlannedMoves;
  stop(): void;
}

const WATCHES = new WeakMap<ServerContext, Watch>();
const STANDINGS = new WeakMap<Topology, Standings>();

/** Begins to note what happens to the cluster. A port that has served `former` so far keeps its events. */
export function watchCluster(context: ServerContext, former?: ServerContext): void {
  const { clock, cluster, startedMs } = context;
  const earlier = former && WATCHES.get(former);
  earlier?.stop();
  const history = earlier?.history ?? new ClusterHistory();
  const survey = new FigureSurvey(clock, (nodeId, { takeover, figures }) => {
    const sinceMs = clock.wallMs() - 1000 * (figures.uptimeSeconds + 1);
    if (takeover !== undefined) history.explain(nodeId, takeover, sinceMs);
  });
  const startMs = Math.round(clock.wallMs() - (clock.monotonicMs() - startedMs));
  if (earlier === undefined) history.add({ kind: "started", names: [] }, startMs);
  const look = () => cluster && history.see(cluster.topology.value, Math.round(clock.wallMs()));
  look();
  const stop = cluster?.topology.onChange(look) ?? (() => undefined);
  WATCHES.set(context, { history, survey, planned: new PlannedMoves(clock), stop });
}

function riskOf(risk: SetRisk | undefined): OverviewRisk | undefined {
  return risk && { kind: risk.kind, names: risk.domains.map(([place]) => place![risk.kind]) };
}

/** Returns the nodes that are asked for their figures: all but the spares that are gone. */
function standingsOf({ sets, spares }: Topology): Standings {
  const members = sets.flatMap((set) => {
    const nodes = nodesOf(set);
    const standing = [set.epoch, set.writer?.id, ...nodes.map((it) => it.id + it.health)].join();
    return nodes.map(({ id }) => [id, standing] as const);
  });
  const present = spares.filter(({ health }) => health !== "fail");
  return new Map([...members, ...present.map(({ id }) => [id, "spare"] as const)]);
}

function standingsNow(context: ServerContext): Standings {
  const topology = context.cluster?.topology.value;
  if (topology === undefined || topology.nodeCount === 0)
    return new Map([[ownIdOf(context), "alone"]]);
  if (!STANDINGS.has(topology)) STANDINGS.set(topology, standingsOf(topology));
  return STANDINGS.get(topology)!;
}

/** Returns what the user may see. A node that was not asked keeps the health that ZooKeeper gives it. */
function observe(
  context: ServerContext,
  { survey }: Watch,
  { seesFigures, seesCluster }: Sight,
): Observation {
  const guideId = ownIdOf(context);
  const all = placementAt(context);
  const own = { sets: [], nodes: all.nodes.filter(({ id }) => seesFigures && id === guideId) };
  const answerOf = (id: string) =>
    seesFigures && survey.isSurveyed(id)
      ? { info: survey.readingOf(id), problem: survey.problemOf(id) }
      : undefined;
  return {
    isStandalone: context.cluster === undefined,
    nowMs: context.clock.wallMs(),
    guideId,
    coordination: seesFigures || seesCluster ? coordinationOf(context) : "connected",
    hasMap: seesCluster,
    ...withAnswers(seesCluster ? all : own, answerOf),
  };
}

function shownSet({ risks, nodes, writer, ...set }: ObservedSet): OverviewSet {
  return { ...set, risk: riskOf(risks[0]) };
}

function shownNode({ machine, priority, info, ...node }: ObservedNode): OverviewNode {
  return node;
}

function movesOf(call: ConsoleCall, { survey, planned }: Watch, topology: Topology) {
  const readings = topology.sets.flatMap(({ writer }) => survey.readingOf(writer?.id ?? "") ?? []);
  const all = (name: string) => readings.map((reading) => reading.number(name) ?? 0);
  const underWay = readings.flatMap(movesUnderWay).flatMap((move) => restOf(move, topology));
  const waiting = all("cluster_moves_waiting").reduce((sum, count) => sum + count, 0);
  const mayList = may(call, "cluster|moves");
  const list = async () => (await call.runShared([["CLUSTER", "MOVES"]]))[0]!;
  if (mayList) planned.refresh(waiting, topology.sets.length, list);
  const etaSeconds = Math.max(0, ...all("cluster_moves_eta_seconds"));
  return {
    moves: [...underWay, ...(mayList ? planned.waiting(topology, underWay) : [])],
    movesEtaSeconds: etaSeconds || undefined,
    isListRefused: waiting > 0 && !mayList,
  };
}

function may({ user, context }: ConsoleCall, command: Right): boolean {
  return mayUse(context, user, command);
}

function coordinationOf({ cluster }: ServerContext): Overview["coordination"] {
  if (cluster === undefined) return "connected";
  if (cluster.topology.isLost) return "lost";
  return cluster.replication.status().coordination === "connected" ? "connected" : "away";
}

async function refreshFigures(call: ConsoleCall, survey: FigureSurvey) {
  const { context } = call;
  const ask: AskNode = async (id, words) =>
    id === ownIdOf(context)
      ? Buffer.from(sectionText("Summary", summaryFields(context))).toString("latin1")
      : (await call.runShared([words], { nodeId: id }))[0]!;
  const before = context.cluster?.topology.value;
  await survey.refresh(standingsNow(context), ask);
  // A writer that was elected meanwhile has answered as a replica.
  if (context.cluster?.topology.value !== before) await survey.refresh(standingsNow(context), ask);
}

interface Sight {
  readonly seesFigures: boolean;
  readonly seesCluster: boolean;
}

function gatewaysOf({ cluster }: ServerContext): string[] | undefined {
  const linked = cluster?.gateways?.linked ?? [];
  return linked.length === 0 ? undefined : linked.map(({ address }) => address).sort();
}

/** Returns a text with everything that the answer follows from, the user's rights included. */
function stampOf(call: ConsoleCall, watch: Watch, { seesFigures, seesCluster }: Sight): string {
  const { cluster, runId } = call.context;
  if (!seesFigures && !seesCluster) return "none";
  return [
    runId,
    cluster?.topology.mode,
    cluster?.topology.value.version,
    coordinationOf(call.context),
    may(call, "cluster|moves"),
    seesCluster && watch.planned.revision,
    seesFigures && watch.survey.revision,
    seesFigures && Bun.hash.crc32(`${gatewaysOf(call.context)}`),
  ].join();
}

function partsOf(call: ConsoleCall, watch: Watch, { seesFigures, seesCluster }: Sight) {
  const { context } = call;
  const { cluster } = context;
  const observation = observe(context, watch, { seesFigures, seesCluster });
  const hasMoves = seesFigures && seesCluster && cluster !== undefined;
  const moving = hasMoves ? movesOf(call, watch, cluster.topology.value) : undefined;
  const lacks: Right[] = [];
  if (!seesFigures) lacks.push("info");
  if (!seesCluster) lacks.push("cluster|nodes");
  if (moving?.isListRefused) lacks.push("cluster|moves");
  return {
    mode: cluster?.topology.mode ?? "single",
    nodeId: observation.guideId,
    figuresEveryMs: everyMsFor(seesFigures ? standingsNow(context).size : 0),
    lacks,
    coordination: observation.coordination ?? "connected",
    sets: observation.sets.map(shownSet),
    nodes: observation.nodes.map(shownNode),
    gateways: seesFigures ? gatewaysOf(context) : undefined,
    findings: findingsOf(observation),
    moves: moving?.moves ?? [],
    movesEtaSeconds: moving?.movesEtaSeconds,
    events: (cluster === undefined ? seesFigures : seesCluster) ? watch.history.events : [],
  } as const;
}

export async function overview(call: ConsoleCall): Promise<Overview | UnchangedOverview> {
  const { context } = call;
  if (!WATCHES.has(context)) watchCluster(context);
  const watch = WATCHES.get(context)!;
  const sight = {
    seesFigures: may(call, "info"),
    seesCluster: context.cluster === undefined || may(call, "cluster|nodes"),
  };
  if (sight.seesFigures) await refreshFigures(call, watch.survey);
  const head = {
    stamp: stampOf(call, watch, sight),
    nowMs: Math.round(context.clock.wallMs()),
    figuresAgeMs: sight.seesFigures ? Math.round(watch.survey.ageMs) : 0,
  };
  const isUnchanged = (call.body as { stamp?: unknown } | null)?.stamp === head.stamp;
  return isUnchanged ? head : { ...head, ...partsOf(call, watch, sight) };
}
