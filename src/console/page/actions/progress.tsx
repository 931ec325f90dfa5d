/** The progress of a handover and of moving slots, and the abort of moves. */
import { useEffect, useState } from "preact/hooks";
import { countOf, planProgress, slotsPhrase } from "../../../base/slots/slot-moves.ts";
import type { ActionCluster, ActionMoves } from "../../api/actions-answers.ts";
import { call, isErrorReply, messageOf, run, usePoll } from "../api.ts";
import { readStored, writeStored } from "../stored.ts";
import { durationText } from "../ui/figures.ts";
import { Button, Card, Confirm, Notice } from "../ui/parts.tsx";
import {
  advanceHandover,
  advanceMoves,
  type FollowedHandover,
  type FollowedMoves,
} from "./followed.ts";
import { setName, shortId } from "./names.ts";

/** CLUSTER MOVES reads a document for every move and every set. */
const LIST_MS = 4000;

export interface Kept<T> {
  readonly value: T | undefined;
  update(change: (old: T | undefined) => T | undefined): void;
}

/** State that lasts as long as the tab. */
export function useKept<T>(name: string): Kept<T> {
  const [value, update] = useState<T | undefined>(
    () => JSON.parse(readStored("tab", name) ?? "null") ?? undefined,
  );
  useEffect(() => writeStored("tab", name, JSON.stringify(value)), [name, value]);
  return { value, update };
}

interface ProgressProps<T> {
  readonly cluster: ActionCluster;
  readonly followed: Kept<T>;
}

function Dismiss({ onClick }: { onClick(): void }) {
  return (
    <Button class="small" onClick={onClick}>
      Dismiss
    </Button>
  );
}

export function HandoverProgress({ cluster, followed }: ProgressProps<FollowedHandover>) {
  const { value, update } = followed;
  useEffect(
    () => update((old) => old && advanceHandover(old, cluster, Date.now())),
    [cluster, update],
  );
  if (value === undefined) return null;
  const { address } = value.successor;
  const [tone, text] = (
    {
      running: ["neutral", `${address} is taking over…`],
      done: ["ok", `${address} has taken over as the primary of its set.`],
      incomplete: [
        "warn",
        `${address} has not taken over. It may still do so; a replica that lags far behind does not.`,
      ],
    } as const
  )[value.state];
  return (
    <Notice tone={tone}>
      <div class="actions-spread">
        {text} <Dismiss onClick={() => update(() => undefined)} />
      </div>
    </Notice>
  );
}

function endText({ plan, drainedId, state, leftCount }: FollowedMoves, { sets }: ActionCluster) {
  const all = slotsPhrase(countOf(plan));
  if (state === "incomplete")
    return `${leftCount} of ${all} did not move: their moves were aborted, or the slots were sent elsewhere. A new plan has what is left.`;
  const moved = plan.length === 0 ? "No slot was left to move." : `${all} moved.`;
  if (drainedId === undefined) return moved;
  return sets.some(({ id }) => id === drainedId)
    ? `${moved} Set ${shortId(drainedId)} is not retired yet.`
    : `${moved} Set ${shortId(drainedId)} is retired: its nodes hold nothing, and take part again with empty directories.`;
}

export function MoveProgress({ cluster, followed }: ProgressProps<FollowedMoves>) {
  const { value, update } = followed;
  const [isAsking, setAsking] = useState(false);
  const [refusal, setRefusal] = useState<string>();
  const listing = usePoll(async (signal) => {
    const listedMs = Date.now();
    const { moves, etaSeconds } = await call<ActionMoves>("action-moves", {}, signal);
    return { open: moves, etaSeconds, listedMs };
  }, LIST_MS);
  const listed = listing.value;
  useEffect(
    () => update((old) => advanceMoves(old, cluster, listed ?? { open: [], listedMs: 0 })),
    [cluster, listed, update],
  );
  const abort = () =>
    run([["CLUSTER", "ABORT", "ALL"]]).then(
      ([reply]) => {
        setRefusal(isErrorReply(reply) ? reply.error : undefined);
        listing.reload();
      },
      (error) => setRefusal(messageOf(error)),
    );
  const unlisted = listing.error !== undefined && (
    <Notice tone="warn">The moves cannot be listed: {listing.error}</Notice>
  );
  if (value === undefined) return unlisted;
  if (value.state !== "running")
    return (
      <Notice tone={value.state === "done" ? "ok" : "warn"}>
        <div class="actions-spread">
          {endText(value, cluster)} <Dismiss onClick={() => update(() => undefined)} />
        </div>
      </Notice>
    );
  const eta = listed?.etaSeconds;
  return (
    <Card
      class="stack"
      title="Slots are moving"
      actions={<Button onClick={() => setAsking(true)}>Abort…</Button>}
    >
      {planProgress(value.plan, cluster).map(({ source, destination, done, total }) => (
        <label key={source + destination} class="actions-pair">
          <span class="mono">
            {setName(cluster.sets, source)} → {setName(cluster.sets, destination)}
          </span>
          <progress max={total} value={done} />
          <span class="number">
            {done} of {slotsPhrase(total)}
          </span>
        </label>
      ))}
      <p class="muted">
        {eta !== undefined && eta > 0 && `About ${durationText(eta)} left. `}
        The cluster moves them by itself, also when this page is closed.
      </p>
      {unlisted}
      {refusal !== undefined && <Notice tone="bad">{refusal}</Notice>}
      {isAsking && (
        <Confirm
          title="Abort all moves?"
          action="Abort all moves"
          onConfirm={abort}
          onClose={() => setAsking(false)}
        >
          <p>
            This ends every move of the cluster that is not decided yet, and calls off every drain.
            Slots that have moved stay with their new set; the others stay where they are.
          </p>
        </Confirm>
      )}
    </Card>
  );
}
