/** The open key: its name, size and expiry, and the view of its type. */

import { useEffect, useState } from "preact/hooks";
import {
  BLOOM_TYPE,
  type DataType,
  isSketchType,
  JSON_TYPE,
  SERIES_TYPE,
  VECTOR_SET_TYPE,
} from "../../../base/record/data-types.ts";
import { showBytes } from "../bytes.ts";
import { bytesText } from "../ui/figures.ts";
import { Button, Empty, Notice } from "../ui/parts.tsx";
import { BloomValue } from "./bloom-view.tsx";
import { ViewSwitch } from "./controls.tsx";
import { PIECE_BYTES, type StringStart } from "./database.ts";
import { ElementTable, type ValueProps } from "./element-table.tsx";
import {
  deleteKeyForm,
  expiryForm,
  lengthText,
  renameForm,
  stringForm,
  ttlText,
} from "./forms.tsx";
import { JsonValue } from "./json/json-view.tsx";
import { TypeBadge } from "./key-list.tsx";
import { useKept } from "./paging.tsx";
import { SeriesValue } from "./series/series-view.tsx";
import { SketchValue } from "./sketch-view.tsx";
import { factsOf, type KeyFacts } from "./sources.ts";
import { StreamGroups } from "./stream-groups.tsx";
import { StringViewer } from "./string-views.tsx";
import { VectorSetValue } from "./vector-set-view.tsx";

/** A longer name gets a box that scrolls. */
const NAME_BYTES_SHORT = 100;

function StringValue({ target, version, ask }: ValueProps) {
  const actions = (whole: StringStart | undefined) =>
    whole === undefined ? (
      <span class="muted">Only values of up to {PIECE_BYTES >> 10} KiB can be edited here.</span>
    ) : (
      <Button onClick={() => ask(stringForm(target, whole))}>Edit value</Button>
    );
  return (
    <StringViewer
      read={(offset, signal) => target.database.pieceOfKey(target.key, offset, signal)}
      version={version}
      actions={actions}
    />
  );
}

function StreamValue(props: ValueProps) {
  const [part, setPart] = useState<"Entries" | "Groups">("Entries");
  return (
    <>
      <ViewSwitch
        label="Part of the stream"
        choices={["Entries", "Groups"]}
        value={part}
        onChange={setPart}
      />
      {part === "Entries" ? <ElementTable {...props} type="stream" /> : <StreamGroups {...props} />}
    </>
  );
}

function Value({ type, ...props }: ValueProps & { readonly type: DataType }) {
  if (type === "string") return <StringValue {...props} />;
  if (type === JSON_TYPE) return <JsonValue {...props} />;
  if (type === VECTOR_SET_TYPE) return <VectorSetValue {...props} />;
  if (isSketchType(type)) return <SketchValue {...props} type={type} />;
  if (type === BLOOM_TYPE) return <BloomValue {...props} />;
  if (type === SERIES_TYPE) return <SeriesValue {...props} />;
  return type === "stream" ? <StreamValue {...props} /> : <ElementTable {...props} type={type} />;
}

/** Counts down by the browser's clock. */
function TimeLeft({ ttlMs, atMs }: { readonly ttlMs: number; readonly atMs: number }) {
  const [nowMs, setNowMs] = useState(atMs);
  useEffect(() => {
    const timer = setInterval(() => setNowMs(performance.now()), 1000);
    return () => clearInterval(timer);
  }, []);
  const leftMs = ttlMs - Math.max(0, nowMs - atMs);
  const time = new Date(Date.now() + leftMs).toLocaleString();
  return (
    <span title={time}>{leftMs > 0 ? `Expires in ${ttlText(leftMs)}` : "Its time is over"}</span>
  );
}

function Facts({ facts, atMs }: { readonly facts: KeyFacts; readonly atMs: number }) {
  const { type, length, storedBytes, ttlMs } = facts;
  return (
    <p class="keys-facts muted">
      <TypeBadge type={type} />
      {length !== undefined && <span>{lengthText(type, length)}</span>}
      {storedBytes !== undefined && (
        <span title="An estimate, by MEMORY USAGE">{bytesText(storedBytes)} stored</span>
      )}
      {ttlMs === -1 && <span>No expiry</span>}
      {ttlMs !== undefined && ttlMs >= 0 && <TimeLeft ttlMs={ttlMs} atMs={atMs} />}
    </p>
  );
}

interface KeyViewProps extends ValueProps {
  refresh(): void;
  /** Called after each read of the key; with undefined if it does not exist. */
  onFacts(facts: KeyFacts | undefined): void;
  /** Called when the key has left its name: for a new one, or for none. */
  onLeft(name: string | undefined): void;
}

export function KeyView({ refresh, onFacts, onLeft, ...props }: KeyViewProps) {
  const { target, version, ask } = props;
  const { value, error } = useKept(
    async (signal) => ({ facts: await factsOf(target, signal), atMs: performance.now() }),
    [version],
  );
  useEffect(() => value && onFacts(value.facts), [value]);
  const facts = value?.facts;
  const isLong = target.key.length > NAME_BYTES_SHORT;
  const editExpiry = () => {
    const { ttlMs = -1 } = facts!;
    ask(
      expiryForm(
        target,
        ttlMs < 0 ? undefined : Math.max(1, ttlMs - (performance.now() - value!.atMs)),
      ),
    );
  };
  return (
    <>
      <div class="keys-head">
        <div class="stack keys-tight">
          <h2 class={isLong ? "bytes keys-long" : "bytes"} tabIndex={isLong ? 0 : -1}>
            {target.key === "" ? <span class="keys-none">empty name</span> : showBytes(target.key)}
          </h2>
          {facts !== undefined && <Facts facts={facts} atMs={value!.atMs} />}
        </div>
        <div class="row">
          <Button onClick={refresh}>Refresh</Button>
          {facts !== undefined && (
            <>
              <Button onClick={editExpiry}>Expiry</Button>
              <Button onClick={() => ask(renameForm(target, onLeft))}>Rename</Button>
              <Button
                class="keys-delete"
                onClick={() => ask(deleteKeyForm(target, facts, () => onLeft(undefined)))}
              >
                Delete key
              </Button>
            </>
          )}
        </div>
      </div>
      {error !== undefined && <Notice tone="bad">{error}</Notice>}
      {error === undefined && facts === undefined && (
        <Empty>{value === undefined ? "Loading…" : "This key does not exist."}</Empty>
      )}
      {facts !== undefined && <Value key={facts.type} type={facts.type} {...props} />}
    </>
  );
}
