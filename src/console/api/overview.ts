/**
 * The route `overview`: the whole cluster as this node sees it, with the figures of every node.
 *
 * Each part needs the right to the command that shows the same: figures INFO, other nodes and events CLUSTER NODES, waiting
 * moves CLUSTER MOVES. INFO tells every user the same, so users with that right share the nodes' answers.
 *
 * A page calls often, so that it shows a change of the topology soon. Most calls to a large cluster find nothing new, and get
 * a short answer.
 */
import type { SetRisk } from "../../base/slots/failure-domains.ts";
import { SLOT_COUNT } from "../../base/slots/slot.ts";
import { addressOf } from "../../base/text/typed-words.ts";
import { nodesOf, type Topology, type TopologyNode } from "../../cluster/topology.ts";
import { summaryFields } from "../../commands/admin/info/summary.ts";
import { sectionText } from "../../commands/admin/info/text.ts";
import { DKV_VERSION } from "../../commands/shared/version.ts";
import type { ServerContext } from "../../execution/handler.ts";
import { commandNamed } from "../../execution/table/command-table.ts";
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
/** A node as the topology alone shows it. */
type ListedNode = Omit<OverviewNode, "problem" | "lagFrames" | "isUnheard" | "figures">;

/** The state that all pages of one node share. */
interface Watch {
  readonly history: ClusterHistory;
  readonly survey: FigureSurvey;
  readonly planned: PlannedMoves;
  stop(): void;
}

interface Lists {
  readonly sets: readonly OverviewSet[];
  readonly nodes: readonly ListedNode[];
  /** The nodes that are asked for their figures: all but the spares that are gone. */
  readonly standings: Standings;
}

const WATCHES = new WeakMap<ServerContext, Watch>();
const LISTS = new WeakMap<Topology, Lists>();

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

function byAddress(a: TopologyNode, b: TopologyNode): number {
  return a.host === b.host ? a.port - b.port : a.host < b.host ? -1 : 1;
}

function standingsOf({ sets, spares }: Topology): Standings {
  const members = sets.flatMap((set) => {
    const nodes = nodesOf(set);
    const standing = [set.epoch, set.writer?.id, ...nodes.map((it) => it.id + it.health)].join();
    return nodes.map(({ id }) => [id, standing] as const);
  });
  const present = spares.filter(({ health }) => health !== "fail");
  return new Map([...members, ...present.map(({ id }) => [id, "spare"] as const)]);
}

function listsOf(topology: Topology): Lists {
  const documents = new Map(topology.layout.sets.map((set) => [set.id, set]));
  const sets = topology.sets.toSorted(
    (a, b) => (a.slots[0]?.start ?? SLOT_COUNT) - (b.slots[0]?.start ?? SLOT_COUNT),
  );
  const listed = (node: TopologyNode): ListedNode => {
    const set = topology.setOf(node.id);
    const isLearner = documents.get(set?.id ?? "")?.learners.some((it) => it.nodeId === node.id);
    const role = set?.writer === node ? "writer" : isLearner ? "learner" : "replica";
    return {
      id: node.id,
      address: addressOf(node),
      setId: set?.id,
      role: set === undefined ? "spare" : role,
      zone: topology.zoneOf(node.id),
      version: node.version ?? DKV_VERSION,
      health: node.health === "fail" ? "down" : "up",
    };
  };
  return {
    sets: sets.map(({ id, epoch, slots, isDraining, writer, writeQuorum }) => ({
      id,
      epoch,
      slots,
      isDraining,
      writerId: writer?.id,
      writeQuorum,
      replicationFactor: documents.get(id)?.replicationFactor ?? writeQuorum,
      risk: riskOf(topology.risks.find(({ setId }) => setId === id)),
    })),
    nodes: [...sets.map(nodesOf), topology.spares].flatMap((nodes) =>
      nodes.toSorted(byAddress).map(listed),
    ),
    standings: standingsOf(topology),
  };
}

function ownIdOf({ cluster, runId }: ServerContext): string {
  return cluster?.id ?? runId;
}

function listsNow(context: ServerContext): Lists {
  const topology = context.cluster?.topology.value;
  if (topology !== undefined && topology.nodeCount > 0) {
    if (!LISTS.has(topology)) LISTS.set(topology, listsOf(topology));
    return LISTS.get(topology)!;
  }
  const own: ListedNode = {
    id: ownIdOf(context),
    address: `port ${context.config.get("port") || context.config.get("tls-port")}`,
    setId: undefined,
    role: topology === undefined ? "writer" : "spare",
    zone: context.config.get("availability-zone"),
    version: DKV_VERSION,
    health: "up",
  };
  return { sets: [], nodes: [own], standings: new Map([[own.id, "alone"]]) };
}

/** Adds what the nodes have reported. A node that was not asked keeps the health that ZooKeeper gives it. */
function withReadings(
  nodes: readonly ListedNode[],
  survey: FigureSurvey | undefined,
): OverviewNode[] {
  const writers = nodes.filter(({ role }) => role === "writer");
  const replicas = writers.flatMap(
    ({ id }) => survey?.readingOf(id)?.list("cluster_replica") ?? [],
  );
  const seenByWriter = new Map(replicas.map((replica) => [replica.get("id"), replica]));
  return nodes.map((node) => {
    const reading = survey?.readingOf(node.id);
    const seen = node.role === "writer" ? undefined : seenByWriter.get(node.id);
    const isSilent = node.health === "up" && survey?.isSurveyed(node.id) === true;
    const isUnheard = seen?.get("state") === "offline";
    return {
      ...node,
      health: reading !== undefined ? "up" : isSilent ? "silent" : node.health,
      problem: reading === undefined ? survey?.problemOf(node.id) : undefined,
      lagFrames: seen && !isUnheard ? Math.max(0, Number(seen.get("lag_frames"))) : undefined,
      isUnheard,
      figures: reading?.figures,
    };
  });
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

/** A command that `rename-command` hides stays hidden. */
function may({ user, context }: ConsoleCall, command: Right): boolean {
  const spec = commandNamed(command)!;
  return user.mayCall(spec) && context.commandNames.hasOwnName(spec);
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
  await survey.refresh(listsNow(context).standings, ask);
  // A writer that was elected meanwhile has answered as a replica.
  if (context.cluster?.topology.value !== before)
    await survey.refresh(listsNow(context).standings, ask);
}

interface Sight {
  readonly seesFigures: boolean;
  readonly seesCluster: boolean;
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
  ].join();
}

function partsOf(call: ConsoleCall, watch: Watch, { seesFigures, seesCluster }: Sight) {
  const { context } = call;
  const { cluster } = context;
  const nodeId = ownIdOf(context);
  const { sets, nodes, standings } = listsNow(context);
  const shown = seesCluster ? nodes : nodes.filter(({ id }) => seesFigures && id === nodeId);
  const hasMoves = seesFigures && seesCluster && cluster !== undefined;
  const moving = hasMoves ? movesOf(call, watch, cluster.topology.value) : undefined;
  const lacks: Right[] = [];
  if (!seesFigures) lacks.push("info");
  if (!seesCluster) lacks.push("cluster|nodes");
  if (moving?.isListRefused) lacks.push("cluster|moves");
  return {
    mode: cluster?.topology.mode ?? "single",
    nodeId,
    figuresEveryMs: everyMsFor(seesFigures ? standings.size : 0),
    lacks,
    coordination: seesFigures || seesCluster ? coordinationOf(context) : "connected",
    sets: seesCluster ? sets : [],
    nodes: withReadings(shown, seesFigures ? watch.survey : undefined),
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
