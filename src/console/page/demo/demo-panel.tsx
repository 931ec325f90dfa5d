/** The playground's demo: a load, the kill of a writer, and the count of the answered writes that the cluster still has. */
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import type { DemoState } from "../../api/demo-state.ts";
import { shortId } from "../actions/names.ts";
import { call, messageOf, usePoll } from "../api.ts";
import type { SetColours } from "../overview/names.ts";
import { countText, durationText } from "../ui/figures.ts";
import { Badge, Button, Card, Notice } from "../ui/parts.tsx";
import { DemoResult } from "./demo-result.tsx";
import { DemoTimeline } from "./demo-timeline.tsx";
import "./demo.css";

const BUSY_POLL_MS = 200;
const IDLE_POLL_MS = 1500;

interface StepsProps {
  readonly state: DemoState;
  act(route: string, body?: object): void;
}

function Step(props: {
  readonly number: number;
  readonly note: string;
  readonly children: ComponentChildren;
}) {
  return (
    <li>
      <span class="demo-step-number" aria-hidden="true">
        {props.number}
      </span>
      <div class="row">{props.children}</div>
      <p class="muted">{props.note}</p>
    </li>
  );
}

function Steps({ state: { bounds, sets, stoppedPorts, load }, act }: StepsProps) {
  const [chosenId, choose] = useState<string>();
  const set = sets.find(({ id }) => id === chosenId) ?? sets[0];
  const isRunning = load?.isRunning === true;
  const limit = `${countText(bounds.keysMax)} keys or ${bounds.durationMsMax / 60_000} minutes`;
  return (
    <ol class="demo-steps">
      <Step number={1} note={`It ends after ${limit}.`}>
        <Button
          kind={isRunning ? undefined : "primary"}
          // The second click of a double click would undo the first.
          onClick={({ detail }) => detail < 2 && act(isRunning ? "demo-stop" : "demo-start")}
        >
          {isRunning ? "Stop the load" : "Start the load"}
        </Button>
      </Step>
      <Step number={2} note={set?.obstacle ?? "It gets no warning, and hands nothing over."}>
        <Button
          kind="danger"
          disabled={!isRunning || set === undefined || set.obstacle !== undefined}
          onClick={() => act("demo-kill", { setId: set!.id })}
        >
          Kill the primary
        </Button>
        {sets.length > 1 && (
          <select
            aria-label="Primary to kill"
            value={set!.id}
            onChange={(event) => choose(event.currentTarget.value)}
          >
            {sets.map(({ id, writerPort }) => (
              <option key={id} value={id}>
                {writerPort ?? "none"} of set {shortId(id)}
              </option>
            ))}
          </select>
        )}
      </Step>
      <Step number={3} note="It recovers from its files, and catches up as a replica.">
        <Button disabled={stoppedPorts.length === 0} onClick={() => act("demo-restart")}>
          Start{" "}
          {stoppedPorts.length === 1 ? stoppedPorts[0] : stoppedPorts.length > 1 ? "them" : "it"}{" "}
          again
        </Button>
      </Step>
    </ol>
  );
}

function Explanation() {
  return (
    <details class="demo-explanation muted">
      <summary>How close is this to kill -9?</summary>
      <p>
        All nodes of the playground share one process, so no process is killed. In one instant the
        primary's timers stop, its files take no more writes, and its connections close. It sends no
        last reply, syncs nothing and says no goodbye to the coordinator. As after kill -9, bytes
        that it had written stay in its files; this is not a loss of power.
      </p>
      <p>
        The clients are connected to a replica, which forwards each write. The count reads every
        answered key <code>dkv-demo:N</code> from the primaries and compares its value. Delete one,
        count again, and it shows as lost. <code>npm run cluster</code> has real processes to kill.
      </p>
    </details>
  );
}

export function DemoPanel({ colours }: { readonly colours: SetColours }) {
  const [everyMs, setEveryMs] = useState(IDLE_POLL_MS);
  const [refusal, setRefusal] = useState<string>();
  const {
    value: state,
    error,
    reload,
  } = usePoll(async (signal) => {
    const loaded = await call<DemoState>("demo", {}, signal);
    setEveryMs(loaded.load?.isRunning || loaded.load?.isCounting ? BUSY_POLL_MS : IDLE_POLL_MS);
    return loaded;
  }, everyMs);
  const act = (route: string, body?: object) => {
    setRefusal(undefined);
    call(route, body).then(reload, (problem) => setRefusal(messageOf(problem)));
  };
  const load = state?.load;
  const status = load && (
    <Badge tone={load.isRunning ? "ok" : "neutral"}>
      {load.isRunning ? "writing for" : "ended after"} {durationText(load.elapsedMs / 1000)} ·{" "}
      {countText(load.answered)} answered
    </Badge>
  );
  const problem = refusal ?? error;
  return (
    <Card class="demo stack" title="Kill a primary, and count what is lost" actions={status}>
      {state !== undefined && <Steps state={state} act={act} />}
      {problem !== undefined && <Notice tone="bad">{problem}</Notice>}
      {load !== undefined && (
        <div class="demo-body">
          <DemoTimeline load={load} sets={state!.sets} colours={colours} />
          <DemoResult load={load} onCount={() => act("demo-count")} />
        </div>
      )}
      <Explanation />
    </Card>
  );
}
