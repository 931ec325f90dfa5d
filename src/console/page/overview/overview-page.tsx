/** The overview: what needs attention, charts, the sets with their nodes, the map of slots, and what has happened lately. */

import type { ConsoleSession } from "../../api/answers.ts";
import type { Overview, UnchangedOverview } from "../../api/overview-answer.ts";
import { call, usePoll, useSession } from "../api.ts";
import { DemoPanel } from "../demo/demo-panel.tsx";
import { ageText, countOf, countText } from "../ui/figures.ts";
import { Badge, Card, Empty, Notice } from "../ui/parts.tsx";
import { Charts, clockText } from "./charts.tsx";
import { DiskList } from "./disk-list.tsx";
import { eventText } from "./event-text.ts";
import { SetColours } from "./names.ts";
import { NodeList, TABLE_NODES_MAX } from "./node-list.tsx";
import { type ChartSample, sumOf, withSample } from "./samples.ts";
import { SlotMap } from "./slot-map.tsx";
import "./overview.css";

/** The node's rounds are multiples of this (overview-survey.ts). */
const POLL_MS = 2000;
/** The node answers within two seconds, even if other nodes do not. */
const ANSWER_MS_MAX = 5000;
const GATEWAYS_NAMED_MAX = 4;
const MODES = { single: "A server by itself", plain: "Plain cluster", sharded: "Sharded cluster" };
const TONES = { critical: "bad", warning: "warn", notice: "neutral" } as const;
const LACKS = {
  info: "Figures, charts and most warnings are missing: this user may not run `INFO`.",
  "cluster|nodes":
    "Other nodes, slots and events are missing: this user may not run `CLUSTER NODES`.",
};

/** The charts and colours outlast a visit to another page, but not a change of the user. */
interface Kept {
  readonly user: string;
  readonly colours: SetColours;
  samples: readonly ChartSample[];
  overview?: Overview;
}

let lastKept: Kept | undefined;

function keptFor({ user }: ConsoleSession): Kept {
  if (lastKept?.user !== user) lastKept = { user, colours: new SetColours(), samples: [] };
  return lastKept;
}

async function load(kept: Kept, signal: AbortSignal): Promise<Overview> {
  const late = AbortSignal.timeout(ANSWER_MS_MAX);
  try {
    const last = kept.overview;
    const body = { stamp: last?.stamp };
    const news = await call<UnchangedOverview>("overview", body, AbortSignal.any([signal, late]));
    const overview = (news.stamp === last?.stamp ? { ...last, ...news } : news) as Overview;
    kept.overview = overview;
    kept.colours.update(overview.sets);
    kept.samples = withSample(kept.samples, overview, Date.now());
    return overview;
  } catch (cause) {
    const gap = { atSeconds: Date.now() / 1000, lines: new Map() };
    if (!signal.aborted && kept.samples.at(-1)?.lines.size) kept.samples = [...kept.samples, gap];
    throw late.aborted ? new Error("This node does not answer.", { cause }) : cause;
  }
}

/** Returns what is left of an old answer: its layout, without anything that claims to be of now. */
function withoutFigures(overview: Overview): Overview {
  const nodes = overview.nodes.map((node) => ({
    ...node,
    figures: undefined,
    lagFrames: undefined,
  }));
  return { ...overview, nodes, moves: [], nowMs: Number.POSITIVE_INFINITY };
}

/** Shows the parts between backticks as code. */
function Words({ text }: { readonly text: string }) {
  return (
    <>{text.split("`").map((part, at) => (at % 2 === 0 ? part : <code key={part}>{part}</code>))}</>
  );
}

function shapeText({ mode, sets, nodes, lacks, figuresEveryMs }: Overview): string {
  const writers = nodes.filter(({ role }) => role === "writer");
  const isCounted = writers.length >= sets.length && writers.every(({ figures }) => figures);
  const keys = isCounted ? sumOf(writers.map(({ figures }) => figures!.keys)) : undefined;
  const isListed = mode !== "single" && !lacks.includes("cluster|nodes");
  const versions = new Set(nodes.map(({ version }) => version));
  const parts = [
    MODES[mode],
    mode === "sharded" && isListed && countOf(sets.length, "replica set"),
    isListed && countOf(nodes.length, "node"),
    keys !== undefined && (isListed || mode === "single") && countOf(keys, "key"),
    versions.size === 1 && `dkv ${nodes[0]!.version}`,
    figuresEveryMs > POLL_MS && `figures every ${figuresEveryMs / 1000} s`,
  ];
  return parts.filter(Boolean).join(" · ");
}

function gatewayText({ gateways }: Overview): string[] {
  if (gateways === undefined) return [];
  const rest = gateways.length > GATEWAYS_NAMED_MAX ? ", …" : "";
  const names = gateways.slice(0, GATEWAYS_NAMED_MAX).join(", ");
  return [`${countOf(gateways.length, "gateway")}: ${names}${rest}`];
}

function headlineOf({ findings, lacks, nodes }: Overview): string {
  const count = findings.filter(({ weight }) => weight !== "notice").length;
  if (count > 0)
    return count === 1 ? "1 thing needs attention" : `${countText(count)} things need attention`;
  if (nodes.length === 0) return "This user may see nothing here";
  return lacks.some((it) => it in LACKS)
    ? "Nothing is wrong in what this user may see"
    : "All is well";
}

function Attention({ overview }: { readonly overview: Overview }) {
  const { findings } = overview;
  const lacks = overview.lacks.filter((it) => it !== "cluster|moves");
  const gravest = TONES[findings[0]?.weight ?? "notice"];
  const tone = gravest === "neutral" && lacks.length === 0 ? "ok" : gravest;
  return (
    <section class={`attention ${tone}`} aria-label="Attention">
      <div class="attention-head">
        <h2 aria-live="polite">{headlineOf(overview)}</h2>
        <p>{[shapeText(overview), ...gatewayText(overview)].join(" · ")}</p>
      </div>
      {findings.length + lacks.length > 0 && (
        <ul>
          {findings.map(({ name, weight, title, advice }) => (
            <li key={name + title}>
              <Badge tone={TONES[weight]}>{weight}</Badge>
              <p>
                <strong>
                  <Words text={title} />
                </strong>{" "}
                <span class="muted">
                  <Words text={advice} /> ({name})
                </span>
              </p>
            </li>
          ))}
          {lacks.map((right) => (
            <li key={right}>
              <Badge>no right</Badge>
              <p>
                <Words text={LACKS[right]} />{" "}
                <span class="muted">
                  Log in as another user, or add the rule <code>+{right}</code>. A renamed command
                  counts as forbidden.
                </span>
              </p>
            </li>
          ))}
        </ul>
      )}
    </section>
  );
}

function Events({
  overview: { events },
  nowMs,
}: {
  readonly overview: Overview;
  readonly nowMs: number;
}) {
  return (
    <Card title="What happened lately" class="events">
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard has to be able to scroll it. */}
      <ol tabIndex={0} aria-label="Events, the newest first">
        {events.map((event) => {
          const { label, tone, text } = eventText(event);
          const date = new Date(event.atMs);
          return (
            <li key={`${event.atMs}${text}`}>
              <Badge tone={tone}>{label}</Badge>
              <p>{text}</p>
              <time
                class="muted"
                dateTime={date.toISOString()}
                title={`${date.toDateString()} ${clockText(event.atMs)}`}
              >
                {ageText(nowMs - event.atMs)}
              </time>
            </li>
          );
        })}
      </ol>
    </Card>
  );
}

export function OverviewPage() {
  const session = useSession();
  const kept = keptFor(session);
  const { value, error, ageMs } = usePoll((signal) => load(kept, signal), POLL_MS, [kept.user]);
  if (value === undefined)
    return error === undefined ? (
      <Empty>Asking the nodes…</Empty>
    ) : (
      <Notice tone="bad">{error}</Notice>
    );
  const isStale = error !== undefined;
  const overview = isStale ? withoutFigures(value) : value;
  const { colours, samples } = kept;
  // A long list would push the map and the events off the screen.
  const isLarge = overview.nodes.length > TABLE_NODES_MAX;
  const nodeList = overview.nodes.length > 0 && (
    <NodeList overview={overview} colours={colours} isStale={isStale} />
  );
  return (
    <>
      {/* It comes first, so that its buttons stay in place when warnings come and go. */}
      {session.hasDemo && <DemoPanel colours={colours} />}
      {isStale ? (
        <section class="attention bad" aria-label="Attention">
          <div class="attention-head">
            <h2 aria-live="polite">The state is not known</h2>
            <p>
              {error} Its last answer came {ageText(ageMs)}.
            </p>
          </div>
        </section>
      ) : (
        <Attention overview={overview} />
      )}
      {!overview.lacks.includes("info") && (
        <Charts overview={overview} samples={samples} colours={colours} />
      )}
      {!isLarge && nodeList}
      <div class="overview-end">
        {overview.mode === "sharded" && overview.sets.length > 0 && (
          <SlotMap overview={overview} colours={colours} />
        )}
        {overview.events.length > 0 && <Events overview={overview} nowMs={value.nowMs + ageMs} />}
      </div>
      {isLarge && nodeList}
      <DiskList overview={overview} />
    </>
  );
}
