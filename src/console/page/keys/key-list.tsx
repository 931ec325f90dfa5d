/** The keys that a search has found. The list is one stop of the Tab key; arrow keys move within it. */

import { useMemo } from "preact/hooks";
import type { DataType } from "../../../base/record/data-types.ts";
import { bytesText, countOf } from "../ui/figures.ts";
import { ttlText } from "./forms.tsx";
import { hashOfLocation, KEY_TYPES, type KeysLocation } from "./location.ts";
import type { Pager } from "./pager.ts";
import { PagerBar, PagerStatus } from "./paging.tsx";
import type { KeyRow } from "./sources.ts";
import { isExactSearch } from "./spelling.ts";
import { Preview } from "./string-views.tsx";

export function TypeBadge({ type }: { readonly type: DataType | undefined }) {
  return <span class={`keys-type of-${type}`}>{type === undefined ? "Key" : KEY_TYPES[type]}</span>;
}

export function KeyName({ name }: { readonly name: string }) {
  return (
    <span class="keys-name">
      <Preview string={{ bytes: name, length: name.length }} />
    </span>
  );
}

interface SizeProps {
  readonly storedBytes: number | undefined;
  /** The size that fills the bar. Without it there is only the figure. */
  readonly fullBytes?: number | undefined;
}

export function SizeBar({ storedBytes, fullBytes }: SizeProps) {
  const text = storedBytes === undefined ? "" : bytesText(storedBytes);
  if (fullBytes === undefined) return <small class="keys-figure">{text}</small>;
  const share = `${((100 * (storedBytes ?? 0)) / (fullBytes || 1)).toFixed(1)}%`;
  return (
    <small class="keys-figure keys-bar" style={{ "--share": share }}>
      {text}
    </small>
  );
}

interface LinkProps extends Pick<SizeProps, "fullBytes"> {
  readonly row: KeyRow;
  readonly at: KeysLocation;
  /** Whether the Tab key stops here. */
  readonly isStop: boolean;
  /** The start of the name that a folder shows. */
  readonly prefix?: string | undefined;
}

export function KeyLink({ row, at, isStop, prefix = "", fullBytes }: LinkProps) {
  const { key, type, ttlMs, storedBytes } = row;
  const href = useMemo(() => hashOfLocation({ ...at, key }), [at, key]);
  return (
    <li>
      <a class="keys-row" href={href} aria-current={key === at.key} tabIndex={isStop ? 0 : -1}>
        <KeyName name={key.slice(prefix.length) || key} />
        {ttlMs !== undefined && ttlMs >= 0 && (
          <small class="muted nowrap" title="Time to live">
            {ttlText(ttlMs)}
          </small>
        )}
        <TypeBadge type={type} />
        <SizeBar storedBytes={storedBytes} fullBytes={fullBytes} />
      </a>
    </li>
  );
}

export function HiddenKeys({ count }: { readonly count: number }) {
  if (count === 0) return null;
  return <p class="keys-note muted">Left out: {countOf(count, "key")} that you may not access.</p>;
}

export const BY_NAME = new Intl.Collator("en", { numeric: true });

/** Sorts one page by name. A key whose name is the very search comes first. */
function sorted(rows: readonly KeyRow[], typed: string): KeyRow[] {
  const rank = ({ key }: KeyRow) => (key === typed ? 0 : 1);
  return rows.toSorted(
    (one, other) => rank(one) - rank(other) || BY_NAME.compare(one.key, other.key),
  );
}

export function moveFocus(event: KeyboardEvent): void {
  const links = [
    ...(event.currentTarget as HTMLElement).querySelectorAll<HTMLElement>(".keys-row"),
  ];
  const at = links.indexOf(event.target as HTMLElement);
  const steps: Record<string, number> = {
    ArrowDown: at + 1,
    ArrowUp: at - 1,
    Home: 0,
    End: links.length - 1,
  };
  if (steps[event.key] === undefined || at < 0) return;
  event.preventDefault();
  links[steps[event.key]!]?.focus();
}

function whyEmpty({ match, type }: KeysLocation, isExact: boolean, hidden: number): string {
  if (isExact)
    return type === undefined ? "No key has this name." : "No key of this type has this name.";
  return match === "" && type === undefined && hidden === 0
    ? "There are no keys yet."
    : "No key matches.";
}

export function KeyList({
  pager,
  at,
}: {
  readonly pager: Pager<KeyRow>;
  readonly at: KeysLocation;
}) {
  const { hidden = 0, status } = pager.state;
  const rows = useMemo(() => sorted(pager.state.rows, at.match), [pager.state.rows, at.match]);
  const isExact = isExactSearch(at.match);
  const stop = Math.max(
    0,
    rows.findIndex(({ key }) => key === at.key),
  );
  return (
    <>
      <PagerBar pager={pager} noun="keys" />
      <PagerStatus pager={pager} noun="keys">
        {whyEmpty(at, isExact, hidden)}
      </PagerStatus>
      {rows.length > 0 && (
        <ul key={pager.state.number} class="keys-list" aria-label="Keys" onKeyDown={moveFocus}>
          {rows.map((row, index) => (
            <KeyLink key={row.key} row={row} at={at} isStop={index === stop} />
          ))}
        </ul>
      )}
      {isExact && status !== "loading" && (
        <a class="keys-note" href={hashOfLocation({ ...at, match: `*${at.match}*` })}>
          Search for names that contain this text
        </a>
      )}
      <HiddenKeys count={hidden} />
    </>
  );
}
