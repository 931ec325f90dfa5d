/** What a survey has found: the tree of prefixes, and the largest keys. Both can be used while it runs. */
import { useMemo, useState } from "preact/hooks";
import { showBytes } from "../../bytes.ts";
import { countOf, countText } from "../../ui/figures.ts";
import { Button, Empty } from "../../ui/parts.tsx";
import { type BrowsedDatabase, PREVIEW_BYTES } from "../database.ts";
import { BY_NAME, HiddenKeys, KeyLink, KeyName, moveFocus, SizeBar } from "../key-list.tsx";
import { hashOfLocation, type KeysLocation } from "../location.ts";
import { useKept } from "../paging.tsx";
import { keyRows } from "../sources.ts";
import { patternOf, prefixOf, searchOfPrefix } from "../spelling.ts";
import { KeySurvey } from "./key-walk.ts";
import { type PrefixFolder, PrefixTree, type SizedKey, sizeOf } from "./prefix-tree.ts";
import { sumsText, useWalk, WalkStatus } from "./walk-status.tsx";
import "./bulk.css";

/** A folder shows this many subfolders and keys at first, and four times as many after each click. */
const FIRST_ROWS = 25;
const ORDERS = ["Name", "Keys", "Size"] as const;

/** The survey waits unless `isWanted`, and keeps what it has found. A change of `round` begins again. */
export function useSurvey(
  database: BrowsedDatabase,
  at: KeysLocation,
  round: number,
  isWanted: boolean,
) {
  const { match, type, separator = ":" } = at;
  const survey = useMemo(() => {
    const tree = new PrefixTree(separator, prefixOf(match));
    return new KeySurvey(database, { pattern: patternOf(match || "*"), type }, tree);
  }, [database, match, type, separator, round]);
  useWalk(isWanted ? survey : undefined);
  return survey;
}

interface SurveyProps {
  readonly database: BrowsedDatabase;
  readonly at: KeysLocation;
  readonly survey: KeySurvey;
}

interface LinksProps extends SurveyProps {
  readonly keys: readonly SizedKey[];
  /** The size that fills a bar. */
  readonly fullBytes: number;
  readonly prefix?: string;
}

/** A survey reads only sizes. Types and expiries are read for the keys that are shown. */
function KeyLinks({ database, at, keys, fullBytes, prefix }: LinksProps) {
  const names = keys.map(({ key }) => key);
  const { value = [] } = useKept(
    (signal) => keyRows(database, names, signal),
    [database.number, names],
  );
  const known = new Map(value.map((row) => [row.key, row]));
  return (
    <>
      {keys.map((sized, index) => (
        <KeyLink
          key={sized.key}
          row={{ type: undefined, ttlMs: undefined, ...known.get(sized.key), ...sized }}
          isStop={index === 0}
          {...{ at, fullBytes, prefix }}
        />
      ))}
    </>
  );
}

export function LargestKeys(props: SurveyProps) {
  const { largest } = props.survey.tree;
  if (largest.length === 0) return null;
  return (
    <ul class="keys-list" aria-label="Largest keys" onKeyDown={moveFocus}>
      <KeyLinks {...props} keys={largest} fullBytes={sizeOf(largest[0]!)} />
    </ul>
  );
}

interface TreeProps extends SurveyProps {
  /** Opens the deletion of the keys that a search finds. */
  onDelete(match: string): void;
}

interface FolderProps extends TreeProps {
  readonly folder: PrefixFolder;
  readonly order: (typeof ORDERS)[number];
  /** Whether a folder is open, by its prefix, if the user has chosen. */
  readonly opened: ReadonlyMap<string, boolean>;
  setOpen(prefix: string, isOpen: boolean): void;
}

/** Returns the search for just the keys of a folder; undefined if no pattern says that, as within `*:cart`. */
function searchWithin({ at, folder: { prefix } }: FolderProps): string | undefined {
  const searched = prefixOf(at.match);
  if (prefix.length <= (searched?.length ?? 0)) return at.match;
  return searched === undefined ? undefined : searchOfPrefix(prefix);
}

const FUNNEL = "M2 3h12L9.5 8.5v5l-3-1.5V8.5z";
const BIN = "M2 4h12M6 4V2h4v2M3.5 4l1 10h7l1-10M6.5 7v4M9.5 7v4";

function Icon({ path }: { readonly path: string }) {
  return (
    <svg viewBox="0 0 16 16" aria-hidden="true">
      <path d={path} />
    </svg>
  );
}

function Folder({ parent, ...props }: FolderProps & { readonly parent: PrefixFolder }) {
  const { folder, at, survey, opened, setOpen, onDelete } = props;
  const { prefix, count, storedBytes } = folder;
  const isOpen =
    opened.get(prefix) ?? (count === parent.count || at.key?.startsWith(prefix) === true);
  const match = useMemo(() => searchWithin(props), [prefix, at.match]);
  const name = showBytes(prefix.slice(0, PREVIEW_BYTES));
  const onKeyDown = ({ key }: KeyboardEvent) => {
    if (key === "ArrowRight" || key === "ArrowLeft") setOpen(prefix, key === "ArrowRight");
  };
  return (
    <li>
      <div class="keys-folder">
        <button
          type="button"
          class="keys-row"
          aria-expanded={isOpen}
          onClick={() => setOpen(prefix, !isOpen)}
          onKeyDown={onKeyDown}
        >
          <span class="keys-twist" />
          <KeyName name={prefix.slice(parent.prefix.length)} />
          <small class="keys-figure">{countText(count)}</small>
          <SizeBar
            storedBytes={storedBytes || undefined}
            fullBytes={survey.tree.root.storedBytes}
          />
        </button>
        {match !== undefined && (
          <span class="keys-actions">
            <a
              class="button small quiet"
              title="Show only this prefix"
              aria-label={`Only ${name}`}
              href={hashOfLocation({ ...at, match })}
            >
              <Icon path={FUNNEL} />
            </a>
            <Button
              class="small"
              kind="quiet"
              title="Delete these keys…"
              aria-label={`Delete ${name}`}
              onClick={() => onDelete(match)}
            >
              <Icon path={BIN} />
            </Button>
          </span>
        )}
      </div>
      {isOpen && (
        <ul>
          <FolderRows {...props} />
        </ul>
      )}
    </li>
  );
}

function FolderRows(props: FolderProps) {
  const { folder, order, at, survey } = props;
  const [rowsMax, setRowsMax] = useState(FIRST_ROWS);
  const weightOf = (each: PrefixFolder) => {
    const weight = { Name: 0, Keys: each.count, Size: each.storedBytes }[order];
    // Similar folders would change places under the pointer with each answer. Their rough share of the whole stays the same.
    const whole = order === "Keys" ? folder.count : folder.storedBytes;
    return survey.isBusy ? Math.round(Math.log2((weight + 1) / (whole + 1))) : weight;
  };
  const all = [...folder.folders.values()].filter(({ count }) => count > 0);
  const folders = all
    .sort(
      (one, other) => weightOf(other) - weightOf(one) || BY_NAME.compare(one.prefix, other.prefix),
    )
    .slice(0, rowsMax);
  const keys = folder.keys
    .toSorted(
      (one, other) =>
        (order === "Size" && sizeOf(other) - sizeOf(one)) || BY_NAME.compare(one.key, other.key),
    )
    .slice(0, rowsMax);
  const restCount = folders.reduce((rest, { count }) => rest - count, folder.count - keys.length);
  const restBytes = [...folders, ...keys].reduce(
    (rest, each) => rest - sizeOf(each),
    folder.storedBytes,
  );
  const fullBytes = survey.tree.root.storedBytes;
  return (
    <>
      {folders.map((each) => (
        <Folder key={each.prefix} {...props} folder={each} parent={folder} />
      ))}
      <KeyLinks {...props} keys={keys} fullBytes={fullBytes} prefix={folder.prefix} />
      {restCount > 0 && (
        <li class="keys-rest">
          <span class="row">
            <span class="muted">{countOf(restCount, "more key")}</span>
            {Math.max(all.length, folder.keys.length) > rowsMax && (
              <button type="button" class="keys-group" onClick={() => setRowsMax(4 * rowsMax)}>
                Show more
              </button>
            )}
            <a
              href={hashOfLocation({
                ...at,
                view: undefined,
                match: searchWithin(props) ?? at.match,
              })}
            >
              List all
            </a>
          </span>
          <SizeBar storedBytes={restBytes || undefined} fullBytes={fullBytes} />
        </li>
      )}
    </>
  );
}

function Tree(props: TreeProps) {
  const [order, setOrder] = useState<FolderProps["order"]>("Size");
  const [opened, setOpened] = useState<FolderProps["opened"]>(new Map());
  const setOpen = (prefix: string, isOpen: boolean) =>
    setOpened((old) => new Map(old).set(prefix, isOpen));
  const folder = props.survey.tree.root;
  if (folder.count === 0) return null;
  return (
    <>
      <fieldset class="keys-columns" aria-label="Sort by">
        {ORDERS.map((each) => (
          <button
            key={each}
            type="button"
            aria-pressed={each === order}
            onClick={() => setOrder(each)}
          >
            {each}
          </button>
        ))}
      </fieldset>
      <ul class="keys-list keys-tree" aria-label="Prefixes" onKeyDown={moveFocus}>
        <FolderRows {...props} {...{ folder, order, opened, setOpen }} />
      </ul>
    </>
  );
}

export function SurveyView(props: TreeProps) {
  const { survey, at } = props;
  const { tree, status, hidden } = survey;
  return (
    <>
      <p class="keys-pager muted" role="status" aria-busy={survey.isBusy}>
        {status === "done" ? sumsText(tree) : `${sumsText(tree)} so far`}
      </p>
      <WalkStatus walk={survey} doing="Scanning" />
      {status === "done" && tree.root.count === 0 && <Empty>No key matches.</Empty>}
      {at.view === "tree" ? <Tree {...props} /> : <LargestKeys {...props} />}
      {tree.unmeasured > 0 && (
        <p class="keys-note muted">
          No size for {countOf(tree.unmeasured, "key")}: you may not run MEMORY USAGE.
        </p>
      )}
      <HiddenKeys count={hidden} />
    </>
  );
}
