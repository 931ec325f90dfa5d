/** Shows the plan of an action, and runs it when it is confirmed. A plan that has changed by then is shown instead. */
import { useEffect, useState } from "preact/hooks";
import { countOf as countSlots, slotsPhrase } from "../../../base/slots/slot-moves.ts";
import { slotCount } from "../../../base/slots/slot-ranges.ts";
import type {
  ActionOutcome,
  ActionPlan,
  ActionRequest,
  HandoverPlan,
  MovePlan,
} from "../../api/actions-answers.ts";
import { CallError, call, messageOf } from "../api.ts";
import { countOf } from "../ui/figures.ts";
import { Button, Dialog, Notice, Table } from "../ui/parts.tsx";
import { shortId, slotsText } from "./names.ts";

const TITLES = { handover: "Hand over", rebalance: "Rebalance", drain: "Drain" } as const;

function lagText(lag: HandoverPlan["lag"]): string {
  if (typeof lag === "string") return `not known: ${lag}`;
  return lag === 0
    ? "none: it has every write"
    : `${countOf(lag, "frame")} of the log, which it gets first`;
}

function HandoverSteps({ plan: { set, successor, lag } }: { readonly plan: HandoverPlan }) {
  return (
    <>
      <dl class="actions-facts">
        <dt>Writes now</dt>
        <dd class="mono">{set.writer?.address ?? "no node"}</dd>
        <dt>Will write</dt>
        <dd class="mono">{successor.address}</dd>
        <dt>Its lag</dt>
        <dd>{lagText(lag)}</dd>
        <dt>Clients</dt>
        <dd>
          No write is lost. Writes to set {shortId(set.id)} wait for a moment, usually some tens of
          milliseconds. The old primary continues as a replica.
        </dd>
      </dl>
      {successor.health !== "online" && (
        <Notice tone="warn">
          {successor.address} is {successor.health === "fail" ? "down" : "catching up"}, so the
          cluster is likely to refuse.
        </Notice>
      )}
    </>
  );
}

function SetCell({ sets, id }: { readonly sets: MovePlan["sets"]; readonly id: string }) {
  return (
    <td class="mono nowrap">
      {shortId(id)}{" "}
      <span class="actions-primary muted">
        {sets.find((set) => set.id === id)?.writer?.address}
      </span>
    </td>
  );
}

function MoveSteps({
  plan,
  drainedId,
}: {
  readonly plan: MovePlan;
  readonly drainedId: string | undefined;
}) {
  const { moves, sets } = plan;
  return (
    <>
      {moves.length === 0 ? (
        <p>
          Nothing to move:{" "}
          {drainedId === undefined
            ? "every set has its share, or is getting it."
            : "the set has no slots that are not moving already."}
        </p>
      ) : (
        <>
          <Table label="Planned moves">
            <thead>
              <tr>
                <th>From</th>
                <th>To</th>
                <th class="number">Count</th>
                <th>Slots</th>
              </tr>
            </thead>
            <tbody>
              {moves.map(({ source, destination, slots }) => (
                <tr key={source + destination}>
                  <SetCell sets={sets} id={source} />
                  <SetCell sets={sets} id={destination} />
                  <td class="number">{slotCount(slots)}</td>
                  <td class="mono actions-slots">{slotsText(slots)}</td>
                </tr>
              ))}
            </tbody>
          </Table>
          <p>
            Clients continue. The old owner serves a slot while its keys are sent; then commands for
            it wait some tens of milliseconds. Moves can be aborted.
          </p>
          {plan.undrainedIds.map((id) => (
            <Notice key={id} tone="warn">
              This calls off the drain of set {shortId(id)}. Slots that are already leaving it still
              leave, unless you abort their moves first.
            </Notice>
          ))}
        </>
      )}
      {drainedId !== undefined && (
        <Notice tone="warn">
          Set {shortId(drainedId)} is retired as soon as it has no slots. Its nodes then take part
          again only with empty directories.
        </Notice>
      )}
    </>
  );
}

/** Returns the text of the button that confirms; undefined if the plan does nothing. */
function confirmText(plan: ActionPlan): string | undefined {
  if (plan.kind === "handover") return `Hand over to ${plan.successor.address}`;
  if (plan.moves.length > 0) return `Move ${slotsPhrase(countSlots(plan.moves))}`;
  return plan.kind === "drain" ? "Drain the set" : undefined;
}

interface PlanDialogProps {
  readonly request: ActionRequest;
  onBegun(plan: ActionPlan): void;
  onClose(): void;
}

export function PlanDialog({ request, onBegun, onClose }: PlanDialogProps) {
  const [plan, setPlan] = useState<ActionPlan>();
  const [problem, setProblem] = useState<string>();
  const [hasChanged, setChanged] = useState(false);
  const [isSending, setSending] = useState(false);
  useEffect(() => {
    call<ActionPlan>("action-plan", { request }).then(setPlan, (error) =>
      setProblem(messageOf(error)),
    );
  }, [request]);
  const confirm = async () => {
    if (isSending) return;
    setSending(true);
    setChanged(false);
    try {
      const outcome = await call<ActionOutcome>("action-run", { request, mark: plan!.mark });
      setChanged(!outcome.hasBegun);
      if (outcome.hasBegun) onBegun(outcome.plan);
      else setPlan(outcome.plan);
    } catch (error) {
      const isUnknown = error instanceof CallError && error.status === 0;
      setProblem(`${messageOf(error)}${isUnknown ? " The action may have begun." : ""}`);
    }
    setSending(false);
  };
  // An action that has failed may have run, in whole or in part. So it needs a new plan.
  const action = problem === undefined ? plan && confirmText(plan) : undefined;
  const actions = (
    <>
      <Button onClick={onClose}>{action === undefined || isSending ? "Close" : "Cancel"}</Button>
      {action !== undefined && (
        // A held key or a double click must not confirm a changed plan: it gets a new button, and a second click is ignored.
        <Button
          key={plan!.mark}
          kind={request.kind === "drain" ? "danger" : "primary"}
          aria-disabled={isSending}
          onClick={(event) => event.detail < 2 && confirm()}
        >
          {action}
        </Button>
      )}
    </>
  );
  return (
    <Dialog
      class={request.kind === "handover" ? undefined : "actions-wide"}
      title={`${TITLES[request.kind]}: the plan`}
      actions={actions}
      onClose={onClose}
    >
      {hasChanged && (
        <Notice tone="warn">
          The cluster has changed, and nothing was done. This is the plan now.
        </Notice>
      )}
      {plan === undefined && problem === undefined && <p class="muted">Asking the cluster…</p>}
      {plan?.kind === "handover" && <HandoverSteps plan={plan} />}
      {plan !== undefined && plan.kind !== "handover" && (
        <MoveSteps plan={plan} drainedId={request.kind === "drain" ? request.setId : undefined} />
      )}
      {action !== undefined && (
        <p class="muted">
          Runs <code>{plan!.command.join(" ")}</code>
          {plan?.kind === "handover" && ` at ${plan.successor.address}`}
        </p>
      )}
      {problem !== undefined && <Notice tone="bad">{problem}</Notice>}
    </Dialog>
  );
}
