/** The 1,024 slots as rows of cells in the colours of their sets, with the moves that wait, run, or have just ended. */
import { useState } from "preact/hooks";
import { SLOT_COUNT } from "../../../base/slots/slot.ts";
import { countOf as countSlots } from "../../../base/slots/slot-moves.ts";
import { hasSlot, type SlotRange, slotCount, slotsOf } from "../../../base/slots/slot-ranges.ts";
import type { Overview, OverviewMove } from "../../api/overview-answer.ts";
import { shortId } from "../actions/names.ts";
import { bytesText, countOf, countText, durationText } from "../ui/figures.ts";
import { Badge, Card } from "../ui/parts.tsx";
import { type SetColours, slotsText } from "./names.ts";

const COLUMNS = 64;
const ROWS = SLOT_COUNT / COLUMNS;
const CELL = 10;
const GAP = 1.5;
/** Slots are marked as arrived for this long: a small move begins and ends between two answers. */
const ARRIVED_MS = 30_000;
const MOVES_SHOWN_MAX = 5;

/** Returns a path with a square in the cell of each slot, `inset` smaller on every side. */
function squares(slots: readonly SlotRange[], inset = 0): string {
  const side = CELL - GAP - 2 * inset;
  const corner = (slot: number) =>
    `${(slot % COLUMNS) * CELL + inset} ${Math.floor(slot / COLUMNS) * CELL + inset}`;
  return slotsOf(slots)
    .map((slot) => `M${corner(slot)}h${side}v${side}h${-side}z`)
    .join("");
}

function slotUnder({ clientX, clientY, currentTarget }: PointerEvent): number {
  const { left, top, width, height } = (currentTarget as Element).getBoundingClientRect();
  const cell = (share: number, count: number) =>
    Math.max(0, Math.min(count - 1, Math.floor(share * count)));
  return cell((clientY - top) / height, ROWS) * COLUMNS + cell((clientX - left) / width, COLUMNS);
}

function slotText({ sets, moves }: Overview, slot: number): string {
  const owner = sets.find(({ slots }) => hasSlot(slots, slot));
  const move = moves.find(({ slots }) => hasSlot(slots, slot));
  const going = move ? `, on its way to ${shortId(move.destination)}` : "";
  return `Slot ${slot}: ${owner ? `set ${shortId(owner.id)}` : "no set"}${going}`;
}

export function SetLabel({ id, colours }: { readonly id: string; readonly colours: SetColours }) {
  return (
    <span class="set-label mono" title={`Set ${id}`}>
      <span class="swatch" style={{ background: colours.of(id) }} />
      {shortId(id)}
    </span>
  );
}

interface MapProps {
  readonly overview: Overview;
  readonly colours: SetColours;
}

function MoveLine({
  move,
  colours,
}: {
  readonly move: OverviewMove;
  readonly colours: SetColours;
}) {
  const { source, destination, slots, sentBytes } = move;
  return (
    <li class="row">
      <Badge tone={sentBytes === undefined ? "neutral" : "warn"}>
        {sentBytes === undefined ? "waiting" : "moving"}
      </Badge>
      <SetLabel id={source} colours={colours} /> to <SetLabel id={destination} colours={colours} />
      <span class="muted">
        {countOf(slotCount(slots), "slot")}: {slotsText(slots)}
        {sentBytes !== undefined && `; ${bytesText(sentBytes)} sent`}
      </span>
    </li>
  );
}

function Moves({ overview: { moves, lacks }, colours }: MapProps) {
  if (moves.length === 0) return null;
  return (
    <ul class="moves" aria-label="Moves">
      {moves.slice(0, MOVES_SHOWN_MAX).map((move) => (
        <MoveLine key={`${move.source}${move.slots[0]?.start}`} move={move} colours={colours} />
      ))}
      {moves.length > MOVES_SHOWN_MAX && (
        <li class="muted">and {moves.length - MOVES_SHOWN_MAX} more</li>
      )}
      {lacks.includes("cluster|moves") && (
        <li class="muted">
          More moves wait. This user may not run <code>CLUSTER MOVES</code>, which lists them.
        </li>
      )}
    </ul>
  );
}

/** `arrived` are the slots that are marked as just moved. */
function summaryOf({ moves, movesEtaSeconds }: Overview, arrived: readonly SlotRange[]): string {
  const count = countSlots(moves);
  const eta = movesEtaSeconds === undefined ? "" : `, about ${durationText(movesEtaSeconds)}`;
  if (count > 0) return `${countOf(count, "slot")} to move${eta}`;
  if (arrived.length > 0)
    return `${countOf(slotCount(arrived), "slot")} just moved, marked with a dot`;
  return `${countText(SLOT_COUNT)} slots, ${COLUMNS} a row`;
}

export function SlotMap({ overview, colours }: MapProps) {
  const [pointed, setPointed] = useState<number | undefined>(undefined);
  const { sets, moves, events, nowMs } = overview;
  const arrived = events.flatMap((it) =>
    it.kind === "moved" && nowMs - it.atMs < ARRIVED_MS ? it.slots : [],
  );
  const summary = summaryOf(overview, arrived);
  const caption = (
    <span class="muted">{pointed === undefined ? summary : slotText(overview, pointed)}</span>
  );
  return (
    <Card title="Slots" actions={caption} class="slots">
      <svg
        viewBox={`0 0 ${COLUMNS * CELL - GAP} ${ROWS * CELL - GAP}`}
        role="img"
        aria-label={`Map of the slots: ${summary}`}
        onPointerMove={(event) => setPointed(slotUnder(event))}
        onPointerLeave={() => setPointed(undefined)}
      >
        <path class="slots-unowned" d={squares([{ start: 0, end: SLOT_COUNT - 1 }])} />
        {sets.map(({ id, slots }) => (
          <path
            key={id}
            class="slots-owned"
            data-set={id}
            d={squares(slots)}
            style={{ fill: colours.of(id) }}
          />
        ))}
        <path class="slots-arrived" d={squares(arrived, 2.75)} />
        {moves.map(({ slots, destination, sentBytes }) => (
          <g
            key={`${destination}${slots[0]?.start}`}
            class={sentBytes === undefined ? "slots-waiting" : "slots-moving"}
          >
            <path class="slots-hole" d={squares(slots, sentBytes === undefined ? 1.25 : 0)} />
            <path
              d={squares(slots, sentBytes === undefined ? 2.25 : 1)}
              style={{ fill: colours.of(destination) }}
            />
          </g>
        ))}
        {pointed !== undefined && (
          <path class="slots-pointed" d={squares([{ start: pointed, end: pointed }])} />
        )}
      </svg>
      <ul class="slots-legend" aria-label="Slots of each set">
        {sets.map(({ id, slots }) => (
          <li key={id}>
            <SetLabel id={id} colours={colours} /> <span class="muted">{slotCount(slots)}</span>
          </li>
        ))}
      </ul>
      <Moves overview={overview} colours={colours} />
    </Card>
  );
}
