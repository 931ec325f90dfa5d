/** The replica sets with their nodes: as a table with all figures, or as tiles, of which twenty fit a screen. */
import { useState } from "preact/hooks";
import { slotCount } from "../../../base/slots/slot-ranges.ts";
import { roleName } from "../../../base/text/role-name.ts";
import type { NodeFigures } from "../../../health/node-figures.ts";
import { isServing, LAG_FRAMES_MAX } from "../../../health/observation.ts";
import type { Overview, OverviewNode, OverviewSet } from "../../api/overview-answer.ts";
import { bytesText, countOf, countText, durationText } from "../ui/figures.ts";
import { Badge, Button, Card, Table, type Tone } from "../ui/parts.tsx";
import { latencyText } from "./charts.tsx";
import { nodesIn, type SetColours, slotsText } from "./names.ts";
import { SetLabel } from "./slot-map.tsx";

export const TABLE_NODES_MAX = 15;
const NARROW = "(max-width: 720px)";

interface ListProps {
  readonly overview: Overview;
  readonly colours: SetColours;
  /** True while the page gets no answer. */
  readonly isStale: boolean;
}

/** A set with its nodes; without a set the spares, or a server by itself. */
interface Group {
  readonly set: OverviewSet | undefined;
  readonly nodes: readonly OverviewNode[];
}

const shown = (value: number | undefined, text: (value: number) => string): string =>
  value === undefined ? "–" : text(value);

const COLUMNS: readonly (readonly [head: string, text: (figures: NodeFigures) => string])[] = [
  ["Keys", ({ keys }) => countText(keys)],
  ["Ops/s", ({ commandsPerSecond }) => shown(commandsPerSecond, countText)],
  ["Latency", ({ commandMicros }) => shown(commandMicros, latencyText)],
  ["Last sync", ({ syncMicros }) => shown(syncMicros, latencyText)],
  ["Clients", ({ clients }) => countText(clients)],
  ["Memory", ({ memoryBytes }) => bytesText(memoryBytes)],
  ["Data", ({ dataBytes }) => bytesText(dataBytes)],
  ["Disk free", ({ diskFreeBytes }) => shown(diskFreeBytes, bytesText)],
  ["Up for", ({ uptimeSeconds }) => durationText(uptimeSeconds)],
];

function groupsOf(overview: Overview): Group[] {
  const sets = overview.sets.map((set) => ({ set, nodes: nodesIn(overview, set) }));
  const rest = overview.nodes.filter((node) => !overview.sets.some(({ id }) => id === node.setId));
  return [...sets, { set: undefined, nodes: rest }].filter(
    ({ set, nodes }) => set || nodes.length > 0,
  );
}

function healthOf({ health, figures, isUnheard }: OverviewNode): [Tone, string] {
  if (health !== "up") return [health === "down" ? "bad" : "warn", health];
  if (figures?.areWritesRefused) return ["bad", "full"];
  if (figures?.copiedShare !== undefined) return ["warn", "copying"];
  if (figures?.isLoading) return ["warn", "loading"];
  return isUnheard ? ["warn", "cut off"] : ["ok", "up"];
}

function Health({ node, isStale }: { readonly node: OverviewNode; readonly isStale: boolean }) {
  const [tone, word] = isStale ? (["neutral", "unknown"] as const) : healthOf(node);
  return <Badge tone={tone}>{word}</Badge>;
}

function Role({
  node: { role },
  overview,
}: {
  readonly node: OverviewNode;
  readonly overview: Overview;
}) {
  return (
    <span class={role === "writer" ? "role-primary" : "muted"}>
      {overview.mode === "single" ? "server" : roleName(role)}
    </span>
  );
}

function Lag({ node: { lagFrames } }: { readonly node: OverviewNode }) {
  const isFar = (lagFrames ?? 0) > LAG_FRAMES_MAX;
  return isFar ? <Badge tone="warn">{countText(lagFrames!)}</Badge> : shown(lagFrames, countText);
}

function Address({ node, overview }: { readonly node: OverviewNode; readonly overview: Overview }) {
  const isOwn = node.id === overview.nodeId && overview.nodes.length > 1;
  const title = `${isOwn ? "This node" : "Node"} ${node.id}, dkv ${node.version}`;
  return (
    <span class={isOwn ? "mono own-node" : "mono"} title={title}>
      {node.address}
    </span>
  );
}

function GroupHead({
  group: { set },
  overview,
  colours,
  isStale,
}: ListProps & { readonly group: Group }) {
  if (set === undefined)
    return <span class="group-head">{overview.sets.length > 0 ? "Spares" : ""}</span>;
  const writer = overview.nodes.find(({ id }) => id === set.writerId);
  const slots = overview.mode === "plain" ? "all keys" : countOf(slotCount(set.slots), "slot");
  return (
    <span class="group-head">
      <SetLabel id={set.id} colours={colours} />
      <span class="muted" title={`Slots ${slotsText(set.slots) || "none"}; epoch ${set.epoch}`}>
        {slots}
      </span>
      {!isStale && !isServing(writer) && <Badge tone="bad">no primary</Badge>}
      {set.isDraining && <Badge tone="warn">draining</Badge>}
      {!isStale && set.risk && <Badge tone="warn">at risk</Badge>}
    </span>
  );
}

function NodeTable(props: ListProps) {
  const { overview, isStale } = props;
  const hasSets = overview.sets.length > 0;
  const hasZones = overview.nodes.some(({ zone }) => zone !== "");
  const columns = overview.lacks.includes("info") ? [] : COLUMNS;
  const hasVersions = overview.nodes.some(({ version }) => version !== overview.nodes[0]!.version);
  const hasLag = hasSets && columns.length > 0;
  const heads = [hasSets && "Set", "Node", "Role", "Health", hasZones && "Zone"].filter(Boolean);
  const numberHeads = [
    ...(hasLag ? ["Lag"] : []),
    ...columns.map(([head]) => head),
    ...(hasVersions ? ["Version"] : []),
  ];
  return (
    <Table label="Table of nodes" class="node-table">
      <thead>
        <tr>
          {heads.map((head) => (
            <th key={head}>{head}</th>
          ))}
          {numberHeads.map((head) => (
            <th key={head} class="number">
              {head}
            </th>
          ))}
        </tr>
      </thead>
      {groupsOf(overview).map((group) => (
        <tbody key={group.set?.id}>
          {group.nodes.map((node, at) => (
            <tr key={node.id} data-node={node.address}>
              {hasSets && at === 0 && (
                <th scope="rowgroup" rowSpan={group.nodes.length}>
                  <GroupHead group={group} {...props} />
                </th>
              )}
              <td class="nowrap">
                <Address node={node} overview={overview} />
              </td>
              <td>
                <Role node={node} overview={overview} />
              </td>
              <td>
                <Health node={node} isStale={isStale} />
              </td>
              {hasZones && (
                <td class="zone" title={node.zone}>
                  {node.zone || "–"}
                </td>
              )}
              {hasLag && (
                <td class="number">
                  <Lag node={node} />
                </td>
              )}
              {columns.map(([head, text]) => (
                <td key={head} class="number">
                  {node.figures ? text(node.figures) : "–"}
                </td>
              ))}
              {hasVersions && <td class="number">{node.version}</td>}
            </tr>
          ))}
        </tbody>
      ))}
    </Table>
  );
}

function TileRow({ node, overview, isStale }: ListProps & { readonly node: OverviewNode }) {
  const rate = node.figures?.commandsPerSecond;
  return (
    <li class="tile-row" data-node={node.address}>
      <span class="tile-node">
        <Address node={node} overview={overview} />{" "}
        <span class="zone muted" title={node.zone}>
          {node.zone}
        </span>
      </span>
      <Role node={node} overview={overview} />
      <span class="number muted">
        {node.lagFrames !== undefined && (
          <>
            lag <Lag node={node} />
          </>
        )}
        {node.role === "writer" && rate !== undefined && `${countText(rate)}/s`}
      </span>
      <Health node={node} isStale={isStale} />
    </li>
  );
}

function SetTiles(props: ListProps) {
  return (
    <ul class={props.overview.nodes.some(({ zone }) => zone) ? "tiles zoned" : "tiles"}>
      {groupsOf(props.overview).map((group) => (
        <li key={group.set?.id}>
          <GroupHead group={group} {...props} />
          <ul>
            {group.nodes.map((node) => (
              <TileRow key={node.id} node={node} {...props} />
            ))}
          </ul>
        </li>
      ))}
    </ul>
  );
}

export function NodeList(props: ListProps) {
  const { nodes, sets } = props.overview;
  const [choice, setChoice] = useState<boolean | undefined>(undefined);
  const hasChoice = sets.length > 0;
  const isCompact =
    hasChoice && (choice ?? (nodes.length > TABLE_NODES_MAX || matchMedia(NARROW).matches));
  const toggle = (
    <Button class="small" onClick={() => setChoice(!isCompact)}>
      {isCompact ? "Show all figures" : "Show compact"}
    </Button>
  );
  return (
    <Card title={hasChoice ? "Sets and nodes" : "Nodes"} actions={hasChoice ? toggle : undefined}>
      {isCompact ? <SetTiles {...props} /> : <NodeTable {...props} />}
    </Card>
  );
}
