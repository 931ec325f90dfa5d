/**
 * Carries out `dkv cluster recover`:
 *
 *     find the nodes ─► wait until each has noticed the loss ─► plan, printed ─► asked for ─► fence, write ─► until it serves
 *     recover-nodes.ts                                          cluster/recovery
 */
import { sleep } from "../../base/clock.ts";
import { StartupError } from "../../base/errors.ts";
import { addressOf } from "../../base/text/typed-words.ts";
import type { Coordinator } from "../../cluster/coordination/coordinator.ts";
import { DocumentError } from "../../cluster/coordination/documents.ts";
import type { ZookeeperCoordinator } from "../../cluster/coordination/zookeeper-coordinator.ts";
import { readCluster } from "../../cluster/formation/retired-set.ts";
import type { RecoveryDecision, RecoveryPlan } from "../../cluster/recovery/plan.ts";
import {
  RecoveryError,
  type RecoveryObstacle,
  recoverCluster,
  requireEmpty,
} from "../../cluster/recovery/recover-cluster.ts";
import { knownNodes, type RecoveryWish } from "../../cluster/recovery/verdict.ts";
import { addressesOf, clientOptions } from "../../tools/client/connection-options.ts";
import { formatAddress, type ServerAddress } from "../../tools/client/resp-client.ts";
import { idsLike, writerOf } from "../../tools/cluster/cluster-names.ts";
import {
  allNodes,
  type ClusterPicture,
  ClusterPoller,
  servesAsWriter,
} from "../../tools/cluster/cluster-poller.ts";
import { headline } from "../../tools/cluster/cluster-report.ts";
import type { RecoverFlags } from "../../tools/cluster/recover-command.ts";
import type { ToolEnvironment } from "../../tools/environment.ts";
import { askAgreement, canAsk } from "../../tools/terminal/agreement.ts";
import { type Style, styleFor } from "../../tools/terminal/text-table.ts";
import { EXIT_FAILED, EXIT_NOT_DONE, EXIT_OK, ToolError } from "../../tools/tool-error.ts";
import { loadToolConfig, withToolSession, zookeeperLogins } from "../node/open-coordinator.ts";
import { type NodeSurvey, OlderNodeError, RecoveryLinks, readOrphans } from "./recover-nodes.ts";
import { counted, decisionJson, planText, refusalText, surveyText } from "./recover-report.ts";

const POLL_MS = 250;
const SURVEY_PAUSE_MS = 1000;
/** Nodes that were started together are taken to announce themselves within this time of each other. */
const ARRIVALS_MS = 5000;
const AGAIN = "Run this command again.";
const FENCED = `Some nodes may be fenced, and serve nothing until a recovery has ended. ${AGAIN}\n`;
const NEW_PATH =
  "A recovery overwrites nothing. Stop the nodes that use these documents. Then remove the path from ZooKeeper, or give all nodes a new one.";
const HINTS: Record<RecoveryObstacle, string> = {
  recovered: "",
  overtaken: `If that one has ended, too: ${AGAIN}`,
  foreign: NEW_PATH,
  denied:
    "Give the nodes' cluster-secret or zookeeper-auth, with --config, or in DKV_CLUSTER_SECRET_FILE or DKV_ZOOKEEPER_AUTH_FILE.",
  unreachable: AGAIN,
};

type Outcome = "planned" | "refused" | "not-agreed" | "written" | "serving" | "not-serving";

const STATUS: Record<Outcome, number> = {
  planned: EXIT_OK,
  written: EXIT_OK,
  serving: EXIT_OK,
  refused: EXIT_FAILED,
  "not-serving": EXIT_FAILED,
  "not-agreed": EXIT_NOT_DONE,
};

/** Ends a run before it has changed anything. */
class Declined extends Error {}

export async function runRecovery(flags: RecoverFlags, environment: ToolEnvironment) {
  const links = new RecoveryLinks(clientOptions(flags, environment));
  try {
    return await new RecoveryRun(flags, environment, links).run();
  } catch (cause) {
    if (cause instanceof RecoveryError) {
      const exitCode = cause.obstacle === "denied" ? EXIT_NOT_DONE : EXIT_FAILED;
      throw new ToolError(cause.message, { hint: HINTS[cause.obstacle], exitCode, cause });
    }
    if (cause instanceof DocumentError)
      throw new ToolError(cause.message, { hint: NEW_PATH, exitCode: EXIT_FAILED, cause });
    throw cause instanceof StartupError ? new ToolError(cause.message, { cause }) : cause;
  } finally {
    links.close();
  }
}

class RecoveryRun {
  readonly #flags: RecoverFlags;
  readonly #environment: ToolEnvironment;
  readonly #links: RecoveryLinks;
  readonly #style: Style;
  #named: readonly ServerAddress[] = [];
  #survey: NodeSurvey = { found: [], silent: [] };
  #decision: RecoveryDecision | undefined = undefined;
  #hasAuth = false;
  #isFencing = false;
  #lastProgress = "";

  constructor(flags: RecoverFlags, environment: ToolEnvironment, links: RecoveryLinks) {
    this.#flags = flags;
    this.#environment = environment;
    this.#links = links;
    this.#style = styleFor(environment.stdout, environment.variables);
  }

  async run(): Promise<number> {
    const flags = this.#flags;
    const environment = this.#environment;
    let config = loadToolConfig(flags, environment.variables);
    const hasZookeeper = config.get("zookeeper") !== "";
    if (flags.hasAddress || !hasZookeeper) {
      this.#named = addressesOf(flags);
      this.#survey = await this.#links.survey(this.#named, []);
      if (this.#survey.found.length === 0) throw this.#survey.silent[0]!.error;
    }
    if (!hasZookeeper) {
      const zookeeper = this.#survey.found[0]!.report.zookeeper?.address ?? "";
      if (zookeeper === "")
        throw new ToolError("this cluster has no ZooKeeper: there is nothing to recover");
      config = loadToolConfig({ ...flags, zookeeper }, environment.variables);
    }
    const state = await withToolSession(config, environment, (session) => {
      this.#hasAuth = zookeeperLogins(config).length > 0;
      return this.#recover(session);
    });
    if (flags.json === true) {
      const decided = this.#decision && decisionJson(this.#decision, this.#survey);
      environment.stdout.write(`${JSON.stringify({ ...decided, outcome: { state } }, null, 2)}\n`);
    }
    return STATUS[state];
  }

  async #recover(coordinator: ZookeeperCoordinator): Promise<Outcome> {
    try {
      await this.#findNodes(coordinator);
      const outcome = await this.#write(coordinator);
      if (outcome !== "written") return outcome;
    } catch (error) {
      if (!(await this.#isDoneElsewhere(coordinator, error))) throw error;
      this.#say("ZooKeeper has the documents of this cluster: there is nothing to recover.\n");
      if (this.#flags.dryRun === true) return "planned";
    }
    return this.#flags.wait ? await this.#untilServing() : "written";
  }

  /**
   * Waits until all nodes that answer have found the ensemble empty. Without kept documents a node is found only once it has
   * announced itself, so this also waits until no more arrive. Throws ToolError or RecoveryError.
   */
  async #findNodes(coordinator: Coordinator): Promise<void> {
    const { clock } = this.#environment;
    const isLate = this.#deadline();
    let most = { length: 0, sinceMs: 0 };
    for (; ; await sleep(clock, SURVEY_PAUSE_MS)) {
      const survey = await this.#links.survey(this.#named, await readOrphans(coordinator));
      this.#survey = survey;
      const [first] = survey.found;
      if (first === undefined) {
        await this.#refuseNoNodes(coordinator, isLate());
        this.#progress("Waiting for a node to announce itself in ZooKeeper.");
        continue;
      }
      await this.#refuseOlder(coordinator);
      await requireEmpty(coordinator, first.report.clusterId);
      this.#requireSameAuth();
      const waiting = survey.found.filter(({ report }) => report.standing !== "lost");
      if (waiting.length > 0) {
        if (isLate()) throw notOrphanedError(waiting);
        this.#progress(`Waiting for ${counted(waiting.length, "node")} to find ZooKeeper empty.`);
        continue;
      }
      const { length } = survey.found;
      if (length > most.length) most = { length, sinceMs: clock.monotonicMs() };
      const isQuiet = clock.monotonicMs() - most.sinceMs >= ARRIVALS_MS;
      if (isQuiet || isLate() || survey.found.some(({ report }) => report.kept !== undefined))
        return;
      this.#progress(`Found ${counted(length, "node")}. None knows the others: waiting for more.`);
    }
  }

  /** Throws ToolError if the ensemble has documents, and these are older than a node has seen. */
  async #refuseOlder(coordinator: Coordinator): Promise<void> {
    const count = this.#survey.found.filter(({ report }) => report.isAhead === true).length;
    if (count === 0 || (await readCluster(coordinator)) == null) return;
    throw new ToolError(
      `ZooKeeper has gone back to older documents, as seen by ${counted(count, "node")}`,
      {
        hint: "A recovery overwrites nothing. Stop all servers of ZooKeeper, remove version-2 from their data directories, start them, and run this command again.",
        exitCode: EXIT_FAILED,
      },
    );
  }

  /** A document's access list is that of the session which creates it. Throws ToolError or RecoveryError. */
  #requireSameAuth(): void {
    const nodesHaveAuth = this.#survey.found.some(({ report }) => report.zookeeper?.hasAuth);
    // ZooKeeper may admit this tool by its certificate. The documents would then be open to everyone.
    if (nodesHaveAuth && !this.#hasAuth)
      throw new RecoveryError("denied", "the nodes log in at ZooKeeper, and this run does not");
    if (this.#hasAuth && !nodesHaveAuth)
      throw new ToolError("this run logs in at ZooKeeper, and the nodes do not", {
        hint: "They could not read the documents. Leave cluster-secret and zookeeper-auth out of --config and the environment, or restart the nodes with this version and these directives.",
      });
  }

  async #refuseNoNodes(coordinator: Coordinator, isLate: boolean): Promise<void> {
    const [silent] = this.#survey.silent;
    if (silent !== undefined) throw silent.error;
    const cluster = await readCluster(coordinator);
    if (cluster != null)
      throw new ToolError(`ZooKeeper has cluster ${cluster.document.id} at this path`, {
        hint: "Name a node with --host and --port to see whether that is its cluster, and whether it serves.",
        exitCode: EXIT_FAILED,
      });
    if (isLate)
      throw new ToolError("no node waits for its cluster at this path in ZooKeeper", {
        hint: "Start the nodes with this directive zookeeper, or name one with --host and --port.",
      });
  }

  async #write(coordinator: ZookeeperCoordinator): Promise<Outcome> {
    const survey = this.#survey;
    const wish = this.#wish();
    const older = survey.silent.find(
      ({ id, error }) => error instanceof OlderNodeError && !wish.without.includes(id ?? ""),
    );
    if (older !== undefined) throw older.error;
    this.#say(surveyText(survey, this.#style));
    try {
      this.#decision = await recoverCluster({
        coordinator,
        clock: this.#environment.clock,
        nodes: survey.found.map((node) => this.#links.recoverable(node)),
        wish,
        approve: async (plan, isFenced) => {
          if (isFenced) return this.#showFinal(plan);
          await this.#approve(plan);
          this.#isFencing = true;
          this.#say(`Fencing ${counted(survey.found.length, "node")}.\n`);
        },
      });
    } catch (error) {
      if (!(error instanceof Declined)) throw error;
      return this.#flags.dryRun === true ? "planned" : "not-agreed";
    }
    if (this.#decision.kind === "plan") {
      this.#say("The documents are written.\n");
      return "written";
    }
    if (this.#flags.json !== true) this.#environment.stderr.write(refusalText(this.#decision));
    this.#say("No document was written.\n");
    if (this.#isFencing) this.#environment.stderr.write(FENCED);
    return "refused";
  }

  async #approve(plan: RecoveryPlan): Promise<void> {
    const { dryRun, yes, json } = this.#flags;
    this.#decision = plan;
    this.#say(planText(plan, this.#survey, this.#style));
    if (dryRun === true) throw new Declined();
    const isAsked = yes !== true && json !== true && canAsk(this.#environment);
    if (yes === true || (isAsked && (await askAgreement(this.#environment, "Recover?")))) return;
    this.#say(`Nothing was changed.${isAsked ? "" : " To carry this out, add --yes."}\n`);
    throw new Declined();
  }

  /** Writers may have served until the fence, and a move may have reached its next step. */
  #showFinal(plan: RecoveryPlan): void {
    const essence = ({ sets, losses }: RecoveryPlan) => [sets.map(({ slots }) => slots), losses];
    if (Bun.deepEquals(essence(plan), essence(this.#decision as RecoveryPlan))) return;
    this.#say(`The nodes have changed meanwhile:\n${planText(plan, this.#survey, this.#style)}`);
  }

  /** Throws ToolError if a name in --without is not that of one node or set. */
  #wish(): RecoveryWish {
    const reports = this.#survey.found.map(({ report }) => report);
    const nodes = [...knownNodes(reports).values()];
    const sets = reports.flatMap(({ kept }) => [
      ...(kept?.sets ?? []),
      ...(kept?.own ? [kept.own] : []),
    ]);
    const proposals = reports.flatMap(({ kept }) => kept?.proposed ?? []);
    const documents = [...sets.map(({ document }) => document), ...proposals];
    const ids = new Set([
      ...nodes.map(({ id }) => id),
      ...documents.flatMap(({ id, members }) => [id, ...members.map(({ nodeId }) => nodeId)]),
    ]);
    const without = (this.#flags.without ?? []).map((name) => {
      const atAddress = nodes.filter((node) => addressOf(node) === name).map(({ id }) => id);
      const [id, ...others] = [...atAddress, ...idsLike([...ids], name)];
      if (id !== undefined && others.length === 0) return id;
      throw new ToolError(
        `--without ${name} names ${id === undefined ? "no" : "more than one"} node or set`,
        {
          hint: "Name it as --dry-run shows it: by host:port, or by four or more digits that its id begins with.",
        },
      );
    });
    return { without, isTakeover: this.#flags.takeover === true, setCount: this.#flags.sets };
  }

  /** Returns true if the cluster's documents are there, also after a wait for the run that has overtaken this one. */
  async #isDoneElsewhere(coordinator: Coordinator, error: unknown): Promise<boolean> {
    const obstacle = error instanceof RecoveryError ? error.obstacle : undefined;
    // A node refuses the fence once another run has ended.
    const isFenceRefused = error instanceof ToolError && this.#isFencing;
    if (obstacle !== "overtaken" && !isFenceRefused) return obstacle === "recovered";
    const isLate = this.#deadline();
    const { clusterId } = this.#survey.found[0]!.report;
    while ((await readCluster(coordinator))?.document.id !== clusterId) {
      if (isFenceRefused) this.#environment.stderr.write(FENCED);
      if (isFenceRefused || isLate()) return false;
      this.#progress("Waiting for another recovery, which has begun meanwhile.");
      await sleep(this.#environment.clock, POLL_MS);
    }
    return true;
  }

  async #untilServing(): Promise<Outcome> {
    const environment = this.#environment;
    const addresses = this.#survey.found.map(({ address }) => address);
    const poller = new ClusterPoller(addresses, clientOptions(this.#flags, environment));
    const isLate = this.#deadline();
    try {
      for (; !isLate(); await sleep(environment.clock, POLL_MS)) {
        const picture = await poller.take().catch(unlessToolError);
        if (picture === undefined) continue;
        if (!isSettled(picture)) {
          const led = picture.sets.filter((set) => servesAsWriter(writerOf(set)?.info));
          this.#progress(`${led.length} of ${picture.sets.length} replica sets have a primary.`);
          continue;
        }
        this.#say(`${headline(picture, this.#style)}\n`);
        return "serving";
      }
    } finally {
      poller.close();
    }
    environment.stderr.write(
      `dkv: ZooKeeper has the documents, but the cluster does not serve after ${this.#flags.timeout} s\nLook at \`${environment.command} cluster status\` and the nodes' logs. If the documents are an older copy, stop ZooKeeper, empty its directories, and run this again.\n`,
    );
    return "not-serving";
  }

  /** Returns a function that tells whether --timeout has passed since now. */
  #deadline(): () => boolean {
    const { clock } = this.#environment;
    const endMs = clock.monotonicMs() + this.#flags.timeout * 1000;
    return () => clock.monotonicMs() > endMs;
  }

  #progress(line: string): void {
    if (line !== this.#lastProgress) this.#say(`${line}\n`);
    this.#lastProgress = line;
  }

  #say(text: string): void {
    if (this.#flags.json !== true) this.#environment.stdout.write(text);
  }
}

/** Returns true if all slots are served, and no node that answers still shows an older picture. */
function isSettled(picture: ClusterPicture): boolean {
  return (
    picture.isOk &&
    allNodes(picture).every(({ isReachable, health }) => !isReachable || health !== "fail")
  );
}

function unlessToolError(error: unknown): undefined {
  if (!(error instanceof ToolError)) throw error;
}

function notOrphanedError(waiting: NodeSurvey["found"]): ToolError {
  const names = (standing: string) =>
    waiting.flatMap(({ address, report }) =>
      report.standing === standing ? formatAddress(address) : [],
    );
  const [living, cutOff] = [names("found"), names("unknown")];
  if (living.length > 0)
    return new ToolError(
      `these nodes find the cluster's documents in their ZooKeeper: ${living.join(", ")}`,
      {
        hint: "The cluster lives at another ensemble or path. If that one is given up, restart them with the new directive zookeeper.",
        exitCode: EXIT_FAILED,
      },
    );
  return new ToolError(`these nodes do not reach ZooKeeper: ${cutOff.join(", ")}`, {
    hint: "Check their directives zookeeper, zookeeper-auth and zookeeper-tls, and their logs. Then run this again.",
    exitCode: EXIT_FAILED,
  });
}
