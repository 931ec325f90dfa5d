/** The outcome of the demo in words and figures: the last failover, and the last count. */
import type { DemoCount, DemoLoadState } from "../../api/demo-state.ts";
import { countOf, countText, durationText, microsText } from "../ui/figures.ts";
import { Button, Notice, type Tone } from "../ui/parts.tsx";

function failoverText({ failovers, isRunning }: DemoLoadState): string {
  if (failovers.length === 0) return "No primary has been killed in this load.";
  const { killedPort, successorPort, pauseMs } = failovers.at(-1)!;
  const killed = `${killedPort} was killed`;
  if (successorPort === undefined) return `${killed}. Its set has no new primary yet.`;
  const taken = `${killed}, and ${successorPort} took over.`;
  if (pauseMs !== undefined)
    return `${taken} The set's writes paused for ${microsText(Math.round(pauseMs) * 1000)}.`;
  return `${taken} ${isRunning ? "It has answered no write yet." : "The load ended before it answered a write."}`;
}

/** A count says nothing of a kill that came after it. */
function currentCount({ count, failovers }: DemoLoadState): DemoCount | undefined {
  return count !== undefined && count.atMs >= (failovers.at(-1)?.atMs ?? 0) ? count : undefined;
}

function verdictOf(load: DemoLoadState, count: DemoCount | undefined): [Tone, string] {
  if (count === undefined) {
    if (load.isCounting) return ["neutral", "Reading every answered write back…"];
    if (load.failovers.length > 0) return ["warn", "The set is failing over…"];
    return ["neutral", "Now kill a primary."];
  }
  if (count.lost > 0) return ["bad", `${countOf(count.lost, "answered write")} lost.`];
  if (count.unread > 0) return ["warn", "The count is not complete."];
  if (count.answered === 0) return ["neutral", "No write was answered."];
  return ["ok", "No answered write was lost."];
}

function Figure(props: { name: string; value: number | undefined; tone?: Tone | undefined }) {
  return (
    <div class={props.value === undefined ? undefined : props.tone}>
      <dt>{props.name}</dt>
      <dd>{props.value === undefined ? "–" : countText(props.value)}</dd>
    </div>
  );
}

function countNote({ atMs, unknown, unknownFound }: DemoCount): string {
  const read = `Read back ${durationText(atMs / 1000)} into the load.`;
  if (unknown === 0) return read;
  return `${read} Unknown writes were under way and got no OK; ${countText(unknownFound)} of them took effect.`;
}

export function DemoResult({ load, onCount }: { readonly load: DemoLoadState; onCount(): void }) {
  const count = currentCount(load);
  const [tone, verdict] = verdictOf(load, count);
  return (
    <div class="demo-result">
      <div role="status">
        <p class={`demo-verdict ${tone}`}>{verdict}</p>
        <p>{failoverText(load)}</p>
      </div>
      <dl class="demo-figures">
        <Figure name="answered" value={count?.answered} />
        <Figure name="found again" value={count?.found} />
        <Figure name="lost" value={count?.lost} tone={tone} />
        <Figure name="unknown" value={count?.unknown} />
      </dl>
      {count !== undefined && count.lost > 0 && (
        <Notice tone="bad">
          Missing or changed: <span class="mono">{count.lostKeys.join(" ")}</span>
          {count.lost > count.lostKeys.length && " …"}
        </Notice>
      )}
      {count !== undefined && count.unread > 0 && (
        <Notice tone="warn">
          {countOf(count.unread, "key")} could not be read: {count.readError}
        </Notice>
      )}
      {load.refused > 0 && (
        <Notice>
          The cluster refused {countOf(load.refused, "write")}: {load.lastRefusal}
        </Notice>
      )}
      <div class="demo-count">
        <p class="muted">
          {count === undefined
            ? "The keys are read back after a failover, and at the end of the load."
            : countNote(count)}
        </p>
        <Button class="small" onClick={onCount}>
          {load.isCounting ? "Counting…" : count === undefined ? "Count now" : "Count again"}
        </Button>
      </div>
    </div>
  );
}
