/** The answered writes of the demo's last seconds, a row for each replica set, with the pause of each failover marked. */
import type { DemoFailover, DemoLoadState, DemoSet } from "../../api/demo-state.ts";
import { shortId } from "../actions/names.ts";
import type { SetColours } from "../overview/names.ts";
import { countText, microsText } from "../ui/figures.ts";

const ROWS_MAX = 3;
/** The share of a step that its bar takes. */
const BAR_WIDTH = 0.72;
/** Leaves room above the bars for the label of a pause. */
const HEADROOM = 1.4;

interface TimelineProps {
  readonly load: DemoLoadState;
  readonly sets: readonly DemoSet[];
  readonly colours: SetColours;
}

function Pause({
  load,
  failover,
}: {
  readonly load: DemoLoadState;
  readonly failover: DemoFailover;
}) {
  const { startMs, stepMs, stepsMax } = load.timeline;
  const { atMs, killedPort, pauseMs = load.elapsedMs - atMs } = failover;
  const percentOf = (ms: number) =>
    Math.min(100, Math.max(0, (100 * (ms - startMs)) / (stepMs * stepsMax)));
  const [left, right] = [percentOf(atMs), percentOf(atMs + pauseMs)];
  if (right === 0) return null;
  return (
    <div
      class={left > 50 ? "demo-pause late" : "demo-pause"}
      style={{ left: `${left}%`, width: `${right - left}%` }}
    >
      <span>
        {killedPort} killed · {microsText(Math.round(pauseMs) * 1000)}
      </span>
    </div>
  );
}

export function DemoTimeline({ load, sets, colours }: TimelineProps) {
  const { stepMs, stepsMax, answeredBySet } = load.timeline;
  const hitId = load.failovers.at(-1)?.setId;
  const rows = sets.map((set, at) => ({ ...set, at, steps: answeredBySet[set.id] ?? [] }));
  const isHitLate = rows.slice(ROWS_MAX).some(({ id }) => id === hitId);
  const shown = rows.filter(({ id, at }) => id === hitId || at < ROWS_MAX - Number(isHitLate));
  const top = HEADROOM * Math.max(1, ...shown.flatMap(({ steps }) => steps));
  const stepsPerSecond = 1000 / stepMs;
  return (
    <div class="demo-timeline">
      <h3>
        Answered writes{" "}
        <span class="muted">
          in the last {stepsMax / stepsPerSecond} s
          {shown.length < rows.length && `, of ${shown.length} of the ${rows.length} sets`}
        </span>
      </h3>
      {shown.map(({ id, writerPort, steps }) => (
        <div key={id} class="demo-row">
          <p class="muted">
            <span>
              set <span class="mono">{shortId(id)}</span> · primary {writerPort ?? "none"}
            </span>
            {load.isRunning && (
              <span>{countText(steps.slice(-stepsPerSecond).reduce((a, b) => a + b, 0))}/s</span>
            )}
          </p>
          <div class="demo-bars">
            <svg viewBox={`0 0 ${stepsMax} ${top}`} preserveAspectRatio="none" aria-hidden="true">
              <path
                style={{ fill: colours.of(id) }}
                d={steps
                  .map((count, x) => `M${x} ${top}v${-count}h${BAR_WIDTH}v${count}z`)
                  .join("")}
              />
            </svg>
            {load.failovers
              .filter(({ setId }) => setId === id)
              .map((failover) => (
                <Pause key={failover.atMs} load={load} failover={failover} />
              ))}
          </div>
        </div>
      ))}
    </div>
  );
}
