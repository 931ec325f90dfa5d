/** The page of actions: hand over, rebalance and drain. Its buttons only ask for a plan (plan-dialog.tsx). */
import { useState } from "preact/hooks";
import { SLOT_COUNT } from "../../../base/slots/slot.ts";
import { slotCount } from "../../../base/slots/slot-ranges.ts";
import type {
  ActionCluster,
  ActionPlan,
  ActionRequest,
  ActionSet,
} from "../../api/actions-answers.ts";
import { call, usePoll, useSession } from "../api.ts";
import { Badge, Button, Card, Empty, Notice, Table } from "../ui/parts.tsx";
import { beginMoves, type FollowedHandover, type FollowedMoves } from "./followed.ts";
import { shortId } from "./names.ts";
import { PlanDialog } from "./plan-dialog.tsx";
import { HandoverProgress, MoveProgress, useKept } from "./progress.tsx";
import "./actions.css";

const POLL_MS = 1000;
const WEIGHT_MAX = 1_000_000;

interface SectionProps {
  readonly sets: readonly ActionSet[];
  onRequest(request: ActionRequest): void;
}

function Handovers({ sets, onRequest }: SectionProps) {
  return (
    <Card class="stack" title="Hand over">
      <p class="muted">
        Makes a replica the primary of its set, as before work on the primary's machine.
      </p>
      <Table label="Primaries and replicas" class="actions-table">
        <thead>
          <tr>
            <th>Set</th>
            <th>Primary</th>
            <th>Hand over to</th>
          </tr>
        </thead>
        <tbody>
          {sets.map(({ id, writer, replicas }) => (
            <tr key={id}>
              <td class="mono">{shortId(id)}</td>
              <td class="mono nowrap">{writer?.address ?? <Badge tone="bad">none</Badge>}</td>
              <td>
                <div class="row">
                  {replicas.length === 0 && <span class="muted">The set has no replica.</span>}
                  {replicas.map(({ id: nodeId, address, health }) => (
                    <Button
                      key={nodeId}
                      class="small mono"
                      title={`Plan a handover to ${address}`}
                      onClick={() => onRequest({ kind: "handover", nodeId })}
                    >
                      {address}
                      {health === "fail" && <Badge tone="bad">down</Badge>}
                      {health === "loading" && <Badge tone="warn">catching up</Badge>}
                    </Button>
                  ))}
                </div>
              </td>
            </tr>
          ))}
        </tbody>
      </Table>
    </Card>
  );
}

function Shares({ sets, onRequest }: SectionProps) {
  const [given, setGiven] = useState<Readonly<Record<string, string>>>({});
  const usualWeight = ({ isDraining }: ActionSet) => (isDraining ? 0 : 1);
  const weightOf = (set: ActionSet) => given[set.id] ?? `${usualWeight(set)}`;
  const rebalance = (event: Event) => {
    event.preventDefault();
    const weighted = sets.filter((set) => Number(weightOf(set)) !== usualWeight(set));
    const weights = Object.fromEntries(weighted.map((set) => [set.id, Number(weightOf(set))]));
    onRequest({ kind: "rebalance", weights });
  };
  const largest = Math.max(1, ...sets.map(({ slots }) => slotCount(slots)));
  return (
    <Card class="stack" title="Rebalance and drain">
      <p class="muted">
        A rebalance shares the {SLOT_COUNT.toLocaleString("en-US")} slots by weight. A drain moves
        all slots of a set to the others, and retires it.
      </p>
      <form class="stack" onSubmit={rebalance}>
        <Table label="Shares of the slots" class="actions-table">
          <thead>
            <tr>
              <th>Set</th>
              <th>Slots</th>
              <th>Weight</th>
              <th>
                <span class="unseen">Drain</span>
              </th>
            </tr>
          </thead>
          <tbody>
            {sets.map((set) => (
              <tr key={set.id}>
                <td class="mono">
                  {shortId(set.id)} {set.isDraining && <Badge tone="warn">draining</Badge>}
                </td>
                <td class="actions-share">
                  <div>
                    <span class="number">{slotCount(set.slots)}</span>
                    <i
                      style={{
                        width: `${(70 * slotCount(set.slots)) / largest}%`,
                      }}
                    />
                  </div>
                </td>
                <td>
                  <input
                    type="number"
                    required
                    min={0}
                    max={WEIGHT_MAX}
                    aria-label={`Weight of set ${shortId(set.id)}`}
                    value={weightOf(set)}
                    onInput={(event) => setGiven({ ...given, [set.id]: event.currentTarget.value })}
                  />
                </td>
                <td class="number">
                  <Button
                    class="small"
                    aria-label={`Drain set ${shortId(set.id)}`}
                    onClick={() => onRequest({ kind: "drain", setId: set.id })}
                  >
                    Drain…
                  </Button>
                </td>
              </tr>
            ))}
          </tbody>
        </Table>
        <div class="row end">
          <Button type="submit" kind="primary">
            Plan a rebalance
          </Button>
        </div>
      </form>
    </Card>
  );
}

function ClusterActions() {
  const polled = usePoll((signal) => call<ActionCluster>("action-cluster", {}, signal), POLL_MS);
  const [request, setRequest] = useState<ActionRequest>();
  const handover = useKept<FollowedHandover>("handover");
  const moves = useKept<FollowedMoves>("moves");
  const { value: cluster, error } = polled;
  const onBegun = (plan: ActionPlan) => {
    const drainedId = request?.kind === "drain" ? request.setId : undefined;
    if (plan.kind === "handover")
      handover.update(() => ({ successor: plan.successor, begunMs: Date.now(), state: "running" }));
    else moves.update((old) => beginMoves(old, { plan: plan.moves, drainedId }, Date.now()));
    // The user may have closed the dialog meanwhile, and opened another one.
    setRequest((shown) => (shown === request ? undefined : shown));
    polled.reload();
    scrollTo({ top: 0 });
  };
  const problem = error !== undefined && <Notice tone="bad">{error}</Notice>;
  if (cluster === undefined) return problem || <Empty>Loading…</Empty>;
  const { sets, isPlain } = cluster;
  return (
    <>
      <p class="muted">Every action shows its plan first. Nothing happens until you confirm it.</p>
      {problem}
      <HandoverProgress cluster={cluster} followed={handover} />
      {!isPlain && <MoveProgress cluster={cluster} followed={moves} />}
      {sets.length === 0 && <Notice tone="warn">The cluster has no replica set yet.</Notice>}
      <div class="actions-columns">
        <Handovers sets={sets} onRequest={setRequest} />
        {isPlain ? (
          <Card title="Rebalance and drain">
            <p class="muted">
              A plain cluster has one replica set and moves no slots. To spread its keys over
              several sets, make it sharded first: <code>dkv cluster mode --help</code>.
            </p>
          </Card>
        ) : (
          <Shares sets={sets} onRequest={setRequest} />
        )}
      </div>
      {request !== undefined && (
        <PlanDialog request={request} onBegun={onBegun} onClose={() => setRequest(undefined)} />
      )}
    </>
  );
}

export function ActionsPage() {
  if (useSession().mode !== "single") return <ClusterActions />;
  return (
    <Card title="This server runs by itself">
      <p class="muted">
        It has no replica to hand over to, and no other replica set to move slots to. To try these
        actions on a cluster, run <code>dkv playground</code>.
      </p>
    </Card>
  );
}
