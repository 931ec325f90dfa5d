/** The keys that a search has found. The list is one stop of the Tab key; arrow keys move within it. */

import { useMemo } from "preact/hooks";
import type { DataType } from "../../../../base/record/data-types.ts";
import { countOf } from "../ui/figures.ts";
import { ttlText } from "./forms.tsx";
import { hashOfLocation, KEY_TYPES, type KeysLocation } from "./location.ts";
import type { Pager } from "./pager.ts";
import { PagerBar, PagerStatus } from "./paging.tsx";
import type { KeyRow } from "./sources.ts";
import { searchOf } from "./spelling.ts";
import { Preview } from "./string-views.tsx";

export function TypeBadge({ type }: { readonly type: DataType | undefined }) {
  return <span class={`keys-type of-${type}`}>{type === undefined ? "Key" : KEY_TYPES[type]}</span>;
}

const BY_NAME = new Intl.Collator("en", { numeric: true });

/** Sorts one page by name. A key whose name is the very search comes first. */
function sorted(rows: readonly KeyRow[], typed: string): KeyRow[] {
  const rank = ({ key }: KeyRow) => (key === typed ? 0 : 1);
  return rows.toSorted(
    (one, other) => rank(one) - rank(other) || BY_NAME.compare(one.key, other.key),
  );
}

function moveFocus(event: KeyboardEvent): void {
  const links = [...(event.currentTarget as HTMLElement).querySelectorAll("a")];
  const at = links.indexOf(event.target as HTMLAnchorElement);
  const steps: Record<string, number> = {
    ArrowDown: at + 1,
    ArrowUp: at - 1,
    Home: 0,
    End: links.length - 1,
  };
  if (steps[event.key] === undefined) return;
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
  const isExact = at.match !== "" && searchOf(at.match).pattern === undefined;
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
          {rows.map(({ key, type, ttlMs }, index) => (
            <li key={key}>
              <a
                href={hashOfLocation({ ...at, key })}
                aria-current={key === at.key}
                tabIndex={index === stop ? 0 : -1}
              >
                <span class="keys-name">
                  <Preview string={{ bytes: key, length: key.length }} />
                </span>
                {ttlMs !== undefined && ttlMs >= 0 && (
                  <small class="muted nowrap" title="Time to live">
                    {ttlText(ttlMs)}
                  </small>
                )}
                <TypeBadge type={type} />
              </a>
            </li>
          ))}
        </ul>
      )}
      {isExact && status !== "loading" && (
        <a class="keys-note" href={hashOfLocation({ ...at, match: `*${at.match}*` })}>
          Search for names that contain this text
        </a>
      )}
      {hidden > 0 && (
        <p class="keys-note muted">Left out: {countOf(hidden, "key")} that you may not access.</p>
      )}
    </>
  );
}
