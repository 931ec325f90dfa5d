/** A string on one line of a table, and in full: piece by piece, as text, JSON or hex. */
import type { ComponentChildren } from "preact";
import { useMemo, useState } from "preact/hooks";
import { showBytes } from "../bytes.ts";
import { bytesText, countText } from "../ui/figures.ts";
import { Empty, Notice } from "../ui/parts.tsx";
import { ViewSwitch } from "./controls.tsx";
import { isWhole, PIECE_BYTES, PREVIEW_BYTES, type StringStart } from "./database.ts";
import { StepButton, useKept } from "./paging.tsx";
import { hexDump, indentJson, showLines } from "./spelling.ts";

/** Drops the bytes of a character that the cut has divided. */
const withoutCutCharacter = (bytes: string) =>
  bytes.replace(/[\xc2-\xf4]$|[\xe0-\xf4][\x80-\xbf]$|[\xf0-\xf4][\x80-\xbf]{2}$/, "");

export function Preview({ string: { bytes, length } }: { readonly string: StringStart }) {
  if (length === 0) return <span class="keys-none">empty</span>;
  if (length <= PREVIEW_BYTES) return <span class="bytes">{showBytes(bytes)}</span>;
  return (
    <>
      <span class="keys-size">{bytesText(length)}</span>
      <span class="bytes">{showBytes(withoutCutCharacter(bytes.slice(0, PREVIEW_BYTES)))}…</span>
    </>
  );
}

type Spelling = "Text" | "JSON" | "Hex";

function isBinary(bytes: string): boolean {
  const start = bytes.slice(0, PREVIEW_BYTES);
  const escapes = showLines(start.replace(/[\r\\]/g, "")).split("\\x").length - 1;
  return escapes * 4 > start.length;
}

interface RangeProps {
  readonly label: string;
  /** Such as "Bytes", of which a "piece" has `size`. */
  readonly units: string;
  readonly noun: string;
  readonly size: number;
  readonly offset: number;
  readonly length: number;
  onChange(offset: number): void;
}

export function RangeSteps({ label, units, noun, size, offset, length, onChange }: RangeProps) {
  const last = Math.max(0, Math.ceil(length / size) - 1) * size;
  const steps = [
    [`First ${noun}`, "«", 0],
    [`Previous ${noun}`, "‹", Math.max(0, offset - size)],
    [`Next ${noun}`, "›", Math.min(last, offset + size)],
    [`Last ${noun}`, "»", last],
  ] as const;
  return (
    <nav class="keys-pager" aria-label={label}>
      <span class="muted" role="status">
        {units} {countText(offset)} to {countText(Math.min(length, offset + size) - 1)} of{" "}
        {countText(length)}
      </span>
      <span class="keys-steps">
        {steps.map(([name, sign, to]) => (
          <StepButton
            key={name}
            label={name}
            sign={sign}
            isOn={to !== offset}
            go={() => onChange(to)}
          />
        ))}
      </span>
    </nav>
  );
}

interface ViewerProps {
  read(offset: number, signal: AbortSignal): Promise<StringStart>;
  /** A change reads the piece again. */
  readonly version?: number;
  /** Returns what stands beside the switch. It gets the string if that is one piece. */
  actions?(whole: StringStart | undefined): ComponentChildren;
}

export function StringViewer({ read, version = 0, actions }: ViewerProps) {
  const [wanted, setWanted] = useState(0);
  const [chosen, setChosen] = useState<Spelling>();
  const { value, error } = useKept(
    async (signal) => ({ ...(await read(wanted, signal)), offset: wanted }),
    [wanted, version],
  );
  const whole = value?.offset === 0 && isWhole(value) ? value : undefined;
  const json = useMemo(() => whole && indentJson(whole.bytes), [whole]);
  const choices: Spelling[] = json === undefined ? ["Text", "Hex"] : ["Text", "JSON", "Hex"];
  const fitting = json !== undefined ? "JSON" : isBinary(value?.bytes ?? "") ? "Hex" : "Text";
  const spelling = chosen !== undefined && choices.includes(chosen) ? chosen : fitting;
  const text = useMemo(() => {
    if (value === undefined || spelling === "JSON") return json;
    return spelling === "Hex" ? hexDump(value.bytes, value.offset) : showLines(value.bytes);
  }, [value, spelling, json]);
  if (error !== undefined) return <Notice tone="bad">{error}</Notice>;
  if (value === undefined) return <Empty>Loading…</Empty>;
  return (
    <div class="stack keys-tight">
      <div class="row keys-tools">
        <ViewSwitch label="Show as" choices={choices} value={spelling} onChange={setChosen} />
        {actions?.(whole)}
      </div>
      {whole === undefined && (
        <RangeSteps
          label="Pieces of the value"
          units="Bytes"
          noun="piece"
          size={PIECE_BYTES}
          offset={value.offset}
          length={value.length}
          onChange={setWanted}
        />
      )}
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard has to be able to scroll it. */}
      <section key={value.offset} class="keys-value" aria-label="Content" tabIndex={0}>
        <pre class={spelling === "Hex" ? undefined : "bytes"}>
          {value.length === 0 ? <span class="keys-none">empty</span> : text}
        </pre>
      </section>
    </div>
  );
}
