/**
 * INFO [section …] (https://redis.io/docs/latest/commands/info/). The order of the sections is fixed, whatever the order in the
 * request. Their heads are spelled as in Redis, since tools search for them.
 */

import { sleep } from "../../../base/clock.ts";
import type { MemoryReading } from "../../../base/memory/process-memory.ts";
import type { Client } from "../../../execution/client.ts";
import type { CommandContext, Handlers, ServerContext } from "../../../execution/handler.ts";
import { modulesOf } from "../../shared/modules.ts";
import { dkvFields, keyspaceFields, persistenceFields } from "./engine.ts";
import { memoryFields } from "./memory.ts";
import { clusterFields, replicationFields } from "./replication.ts";
import { secretFields } from "./secrets.ts";
import { clientFields, cpuFields, serverFields } from "./server.ts";
import {
  commandStatisticsFields,
  errorStatisticsFields,
  latencyStatisticsFields,
  statisticsFields,
} from "./statistics.ts";
import { summaryFields } from "./summary.ts";
import { type InfoField, sectionText } from "./text.ts";

interface Section {
  readonly head: string;
  /** Shown without an argument. */
  readonly isDefault: boolean;
  /** Only its own name shows it: it repeats fields of other sections, or is not for monitoring. */
  readonly isExcerpt?: true;
  fields(server: ServerContext, client: Client, readMemory: () => MemoryReading): InfoField[];
}

const moduleFields = ({ config }: ServerContext): InfoField[] =>
  modulesOf(config.isRedis8).map(({ name, version }) => [
    "module",
    `name=${name},ver=${version},api=1,filters=0,usedby=[],using=[],options=[]`,
  ]);

const SECTIONS: readonly Section[] = [
  { head: "Server", isDefault: true, fields: serverFields },
  { head: "Clients", isDefault: true, fields: clientFields },
  { head: "Memory", isDefault: true, fields: (server, _, read) => memoryFields(server, read()) },
  { head: "Persistence", isDefault: true, fields: persistenceFields },
  { head: "Stats", isDefault: true, fields: statisticsFields },
  { head: "Replication", isDefault: true, fields: replicationFields },
  { head: "CPU", isDefault: true, fields: cpuFields },
  { head: "Modules", isDefault: true, fields: moduleFields },
  { head: "Commandstats", isDefault: false, fields: commandStatisticsFields },
  { head: "Errorstats", isDefault: true, fields: errorStatisticsFields },
  { head: "Latencystats", isDefault: false, fields: latencyStatisticsFields },
  { head: "Cluster", isDefault: true, fields: clusterFields },
  { head: "Keyspace", isDefault: true, fields: keyspaceFields },
  { head: "dkv", isDefault: true, fields: (server, _, read) => dkvFields(server, read()) },
  { head: "Summary", isDefault: false, isExcerpt: true, fields: summaryFields },
  { head: "Secrets", isDefault: false, isExcerpt: true, fields: secretFields },
];

/** Returns whether a request asks for a section. `words` are its arguments in lower case. */
function isWanted(section: Section, words: ReadonlySet<string>): boolean {
  if (words.has(section.head.toLowerCase())) return true;
  if (words.has("everything") || words.has("all")) return section.isExcerpt !== true;
  return section.isDefault && (words.size === 0 || words.has("default"));
}

/** A replica hears of the last commit with the next heartbeat, within 100 ms. */
const CATCH_UP_MS_MAX = 250;
const CATCH_UP_POLL_MS = 5;

/**
 * Lets a replica of a plain cluster apply the frames that it has, before it counts its keys. Their writes may have been answered
 * through this very node.
 */
function catchUp({ server: { cluster, clock }, store, client }: CommandContext): void {
  if (cluster?.topology.isPlain !== true || client.lastCommand?.name !== "info") return;
  const { replication } = cluster;
  const { commitIndex, lastIndex } = replication.status();
  const isBehind = !replication.isServing && replication.hearsWriter && commitIndex < lastIndex;
  if (!isBehind) return;
  store.prepare(async () => {
    const endMs = clock.monotonicMs() + CATCH_UP_MS_MAX;
    while (replication.status().commitIndex < lastIndex && clock.monotonicMs() < endMs)
      await sleep(clock, CATCH_UP_POLL_MS);
  }, "info");
}

/** The fields about the data, which a gateway takes from the primary. Undefined stands for all fields of the section. */
const PRIMARY_FIELDS: ReadonlyMap<string, RegExp | undefined> = new Map([
  ["Memory", undefined],
  ["Persistence", undefined],
  ["Stats", /^(expired_|evicted_keys|keyspace_)/],
  ["Keyspace", undefined],
]);

/** Returns the primary's fields by section. A gateway that gets no answer in time shows its own. */
function askPrimary({ server, store }: CommandContext, sections: readonly Section[]) {
  const { cluster } = server;
  const found = new Map<string, InfoField[]>();
  const heads = sections.map(({ head }) => head).filter((head) => PRIMARY_FIELDS.has(head));
  if (!cluster?.isGateway || cluster.topology.value.sets.length !== 1 || heads.length === 0)
    return found;
  const ask = async () => (await cluster.others.askWriter("INFO", ...heads)) ?? null;
  let fields: InfoField[] = [];
  for (const line of `${store.prepare(ask, "info")}`.split("\r\n")) {
    const colon = line.indexOf(":");
    if (line.startsWith("# ")) {
      fields = [];
      found.set(line.slice(2), fields);
    } else if (colon > 0) fields.push([line.slice(0, colon), line.slice(colon + 1)]);
  }
  return found;
}

function withPrimary(head: string, own: InfoField[], primary: InfoField[] | undefined) {
  if (primary === undefined) return own;
  const names = PRIMARY_FIELDS.get(head);
  if (names === undefined) return primary;
  return [...new Map([...own, ...primary.filter(([name]) => names.test(name))])];
}

function info(context: CommandContext): void {
  const { server, request, reply } = context;
  const words = new Set<string>();
  for (let at = 1; at < request.count; at++) words.add(request.latin1(at).toLowerCase());
  const sections = SECTIONS.filter((section) => isWanted(section, words));
  // Libraries send INFO without arguments on each new connection, which should not wait.
  if (words.size > 0 && sections.some(({ fields }) => fields === keyspaceFields)) catchUp(context);
  let reading: MemoryReading | undefined;
  const readMemory = () => (reading ??= server.memory.read());
  const primary = askPrimary(context, sections);
  const texts = sections.map(({ head, fields }) =>
    sectionText(
      head,
      withPrimary(head, fields(server, context.client, readMemory), primary.get(head)),
    ),
  );
  reply.verbatim(texts.join("\r\n"));
}

export const INFO_HANDLERS: Handlers = { info };
