/**
 * Finds the nodes of a cluster for `dkv cluster recover`, and asks them for their reports.
 *
 *     the named addresses ──┐
 *     /orphans in ZooKeeper ┴─► CLUSTER RECOVER REPORT ─► the nodes that it has kept ─► again, until none is new
 */

import { sleep } from "../../base/clock.ts";
import { isTooOld, tooOldText } from "../../base/oldest-peer.ts";
import type { Coordinator } from "../../cluster/coordination/coordinator.ts";
import {
  DocumentError,
  type NodeDocument,
  nodeDocument,
} from "../../cluster/coordination/documents.ts";
import { idsOf, ORPHANS_PATH } from "../../cluster/coordination/paths.ts";
import {
  type NodeReport,
  REPORT_FORMAT,
  type RecoverableNode,
} from "../../cluster/orphan/node-report.ts";
import { recoveryErrorOf } from "../../cluster/recovery/recover-cluster.ts";
import { knownNodes } from "../../cluster/recovery/verdict.ts";
import type { Words } from "../../resp/request-encoder.ts";
import { decodeReply } from "../../tools/client/reply-value.ts";
import {
  type ClientOptions,
  errorOf,
  formatAddress,
  type ServerAddress,
} from "../../tools/client/resp-client.ts";
import { ClusterPoller } from "../../tools/cluster/cluster-poller.ts";
import { CLUSTER_HINT, EXIT_FAILED, ToolError } from "../../tools/tool-error.ts";

/** A node reads the end of its log for a report, and syncs it for a fence. */
const REPORT_MS = 20_000;
const RETRY_MS = 250;
/** A node that is loading, or cannot ask its ensemble just now, is asked so often. */
const TRIES = 40;
const BUSY = /^(TRYAGAIN|LOADING)/;
const NO_NODE = /^ERR (unknown subcommand|This instance has cluster support disabled)/;

export interface FoundNode {
  readonly address: ServerAddress;
  readonly report: NodeReport;
}

export interface SilentNode {
  readonly address: ServerAddress;
  /** Undefined for an address that was named. */
  readonly id: string | undefined;
  readonly error: ToolError;
}

export interface NodeSurvey {
  readonly found: readonly FoundNode[];
  readonly silent: readonly SilentNode[];
}

/** The node answers, and is older than OLDEST_PEER. */
export class OlderNodeError extends ToolError {}

export class RecoveryLinks {
  readonly #options: ClientOptions;
  readonly #connections: ClusterPoller;

  constructor(options: ClientOptions) {
    this.#options = options;
    this.#connections = new ClusterPoller([], options);
  }

  close(): void {
    this.#connections.close();
  }

  /** Asks the named addresses and the announced nodes, and then all nodes that these know. */
  async survey(
    named: readonly ServerAddress[],
    announced: readonly NodeDocument[],
  ): Promise<NodeSurvey> {
    const found: FoundNode[] = [];
    const silent: SilentNode[] = [];
    const tried = new Set<string>();
    const ask = async (address: ServerAddress, id?: string): Promise<void> => {
      if (tried.has(formatAddress(address))) return;
      tried.add(formatAddress(address));
      try {
        const report = await this.#request(address, ["REPORT"]);
        const own = formatAddress(this.#addressOf(report.node));
        const isSame = ({ report: { node } }: FoundNode) => Bun.deepEquals(node, report.node);
        // A kept address may be that of another cluster's node by now.
        const isForeign = id !== undefined && id !== report.node.id && isOfOther(report, found);
        if (!isForeign && !found.some(isSame)) found.push({ address, report });
        tried.add(own);
      } catch (error) {
        if (!(error instanceof ToolError)) throw error;
        silent.push({ address, id, error });
      }
    };
    const askAll = (nodes: Iterable<NodeDocument>) =>
      Promise.all([...nodes].map((node) => ask(this.#addressOf(node), node.id)));
    await Promise.all(named.map((address) => ask(address)));
    await askAll(announced);
    for (let asked = 0; asked < found.length;) {
      asked = found.length;
      await askAll(knownNodes(found.map(({ report }) => report)).values());
    }
    const answering = new Set(found.map(({ report }) => report.node.id));
    return { found, silent: silent.filter(({ id }) => id === undefined || !answering.has(id)) };
  }

  /** The node, with the report that it has just given. */
  recoverable({ address, report }: FoundNode): RecoverableNode {
    return {
      report: () => Promise.resolve(report),
      fence: (epoch) => this.#request(address, ["FENCE", `${epoch}`]),
    };
  }

  /** With TLS the host is the one that certificates name. */
  #addressOf({ host, hostname, port, tlsPort }: NodeDocument): ServerAddress {
    if (this.#options.tls === undefined) return { host, port };
    return { host: hostname || host, port: tlsPort ?? port };
  }

  /** Throws ToolError. */
  async #request(address: ServerAddress, words: Words): Promise<NodeReport> {
    for (let tried = 1; ; tried++) {
      const client = await this.#connections.clientOf(address);
      const reply = await client.request(["CLUSTER", "RECOVER", ...words], REPORT_MS);
      const error = errorOf(reply);
      if (error === undefined)
        return requirePeer(address, parseReport(address, `${decodeReply(reply)}`));
      if (!BUSY.test(error) || tried === TRIES) throw refusalOf(address, error);
      await sleep(this.#options.clock, RETRY_MS);
    }
  }
}

function isOfOther({ clusterId }: NodeReport, [first]: readonly FoundNode[]): boolean {
  return first !== undefined && first.report.clusterId !== clusterId;
}

function requirePeer(address: ServerAddress, report: NodeReport): NodeReport {
  const { version } = report.node;
  if (!isTooOld(version)) return report;
  throw new OlderNodeError(`${formatAddress(address)} runs ${tooOldText(version)}`, {
    hint: "Stop all nodes, and start them with this version on the same directories.",
    exitCode: EXIT_FAILED,
  });
}

function refusalOf(address: ServerAddress, error: string): ToolError {
  const name = formatAddress(address);
  if (NO_NODE.test(error))
    return new ToolError(`${name} is no node of a cluster`, {
      hint: CLUSTER_HINT,
      exitCode: EXIT_FAILED,
    });
  const isDenied = /^(NOAUTH|NOPERM)/.test(error);
  return new ToolError(`${name} answers: ${error}`, {
    hint: isDenied
      ? "Give the password of a user that may send CLUSTER RECOVER, with --user and --password or in DKV_CLI_AUTH."
      : "Check that --zookeeper names the ensemble and path of that node, and run this again.",
    ...(!isDenied && { exitCode: EXIT_FAILED }),
  });
}

function parseReport(address: ServerAddress, text: string): NodeReport {
  try {
    const report = JSON.parse(text) as NodeReport;
    if (report.format === REPORT_FORMAT) return report;
  } catch {
    // Reported below.
  }
  throw new ToolError(`the report of ${formatAddress(address)} cannot be read`, {
    hint: "Run this with the version of dkv that the node has.",
  });
}

/** Returns the nodes that wait at this ensemble for their cluster. Throws RecoveryError. */
export async function readOrphans(coordinator: Coordinator): Promise<NodeDocument[]> {
  const listed = await coordinator.list(ORPHANS_PATH, { fresh: true });
  if (listed.kind === "unavailable") throw recoveryErrorOf(listed);
  const paths = idsOf(listed.kind === "ok" ? listed.names : []).map(
    (id) => `${ORPHANS_PATH}/${id}`,
  );
  const reads = await Promise.all(paths.map((path) => coordinator.read(path)));
  return reads.flatMap((read, at) => {
    try {
      return read.kind === "ok" ? nodeDocument.parse(paths[at]!, read.data) : [];
    } catch (error) {
      if (!(error instanceof DocumentError)) throw error;
      return [];
    }
  });
}
