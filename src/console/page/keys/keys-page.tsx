/** The key browser: the search beside the open key. The URL's hash has both; a narrow window shows one of them. */

import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import { DATA_TYPES } from "../../../base/record/data-types.ts";
import type { DatabaseCounts } from "../../api/keys-answers.ts";
import { call, messageOf, useSession } from "../api.ts";
import { textOfBytes } from "../bytes.ts";
import { countOf, countText } from "../ui/figures.ts";
import { Button, Card, Empty, Notice } from "../ui/parts.tsx";
import { DeleteDialog, type DeletionScope } from "./bulk/delete-dialog.tsx";
import { LargestKeys, SurveyView, useSurvey } from "./bulk/survey-views.tsx";
import { Choice, SearchBox, ViewSwitch } from "./controls.tsx";
import { BrowsedDatabase } from "./database.ts";
import { EditDialog, type EditForm, type EditValues, OutcomeNotice } from "./edit-form.tsx";
import type { EditOutcome } from "./edits.ts";
import { newKeyForm } from "./forms.tsx";
import { KeyList } from "./key-list.tsx";
import { KeyView } from "./key-view.tsx";
import {
  hashOfLocation,
  KEY_TYPES,
  type KeysLocation,
  locationOfHash,
  SEPARATORS,
} from "./location.ts";
import type { RowSource } from "./pager.ts";
import { useKept, usePager } from "./paging.tsx";
import { type KeyRow, keySource } from "./sources.ts";
import { isExactSearch } from "./spelling.ts";
import "./keys.css";

const PAGE_SIZE = 100;
const DONE_SHOWN_MS = 4000;
const TYPES = [undefined, ...DATA_TYPES];
const VIEWS = { List: undefined, Tree: "tree", Largest: "largest" } as const;
const VIEW_NAMES = Object.keys(VIEWS) as (keyof typeof VIEWS)[];
/** A survey of up to this many keys is repeated when the page has made a key. */
const QUICK_SURVEY_KEYS = 50_000;
const NO_KEYS: RowSource<KeyRow> = {
  first: "",
  step: () => Promise.resolve({ rows: [], next: undefined }),
};

function useLocation(): KeysLocation {
  const [hash, setHash] = useState(location.hash);
  useEffect(() => {
    const update = () => setHash(location.hash);
    addEventListener("hashchange", update);
    update();
    return () => removeEventListener("hashchange", update);
  }, []);
  return useMemo(() => locationOfHash(hash), [hash]);
}

function go(change: Partial<KeysLocation>): void {
  location.hash = hashOfLocation({ ...locationOfHash(location.hash), ...change });
}

/** The dialog of one change at a time. An outcome that comes after its dialog was closed is shown in the corner. */
function useEdits(refresh: () => void) {
  const [form, setForm] = useState<EditForm>();
  const [note, setNote] = useState<string | EditOutcome>();
  const open = useRef(form);
  open.current = form;
  useEffect(() => {
    if (typeof note !== "string") return undefined;
    const timer = setTimeout(() => setNote(undefined), DONE_SHOWN_MS);
    return () => clearTimeout(timer);
  }, [note]);
  function ask(given: EditForm | Promise<EditForm>): void {
    setNote(undefined);
    Promise.resolve(given).then(
      (ready) => setForm((shown) => shown ?? ready),
      (error) => setNote({ kind: "refused", message: messageOf(error) }),
    );
  }
  function onOutcome(outcome: EditOutcome, values: EditValues): void {
    const isOpen = open.current === form;
    if (outcome.kind === "done") {
      if (isOpen) setForm(undefined);
      setNote(form!.done);
      form!.onDone?.(values);
    } else if (!isOpen) setNote(outcome);
    if (outcome.kind !== "refused") refresh();
  }
  const shown = (
    <>
      {form !== undefined && (
        <EditDialog form={form} onOutcome={onOutcome} onClose={() => setForm(undefined)} />
      )}
      <div class="keys-toast" aria-live="polite">
        {typeof note === "string" && <Notice tone="ok">{note}</Notice>}
        {typeof note === "object" && (
          <>
            <OutcomeNotice outcome={note} />
            <Button onClick={() => setNote(undefined)}>Close</Button>
          </>
        )}
      </div>
    </>
  );
  return { ask, shown };
}

interface SearchProps {
  readonly at: KeysLocation;
  readonly counts: DatabaseCounts;
  /** Searches again. */
  again(): void;
}

function Search({ at, counts, again }: SearchProps) {
  const { databases } = useSession();
  const search = (match: string) => (match === at.match ? again() : go({ match }));
  const numbers = Array.from({ length: databases }, (_, number) => {
    const count = counts[number];
    return count ? `Database ${number} · ${countOf(count, "key")}` : `Database ${number}`;
  });
  return (
    <>
      <SearchBox label="Search: name or pattern*" value={textOfBytes(at.match)} onEnter={search} />
      <div class="keys-choices">
        <Choice
          label="Type of keys"
          choices={TYPES.map((type) => (type === undefined ? "All types" : KEY_TYPES[type]))}
          index={TYPES.indexOf(at.type)}
          onChange={(index) => go({ type: TYPES[index] })}
        />
        {(databases > 1 || at.database > 0) && (
          <Choice
            label="Database"
            choices={numbers}
            index={at.database}
            onChange={(database) => go({ database, key: undefined })}
          />
        )}
        <Button onClick={again} aria-label="Search again" title="Search again">
          ↻
        </Button>
      </div>
      <div class="row keys-tools">
        <ViewSwitch
          label="Show keys as"
          choices={VIEW_NAMES}
          value={VIEW_NAMES.find((name) => VIEWS[name] === at.view)!}
          onChange={(name) => go({ view: VIEWS[name] })}
        />
        {at.view === "tree" && (
          <Choice
            label="Separator"
            choices={SEPARATORS.map((each) => `Split at ${each}`)}
            index={SEPARATORS.indexOf(at.separator ?? ":")}
            onChange={(index) => go({ separator: SEPARATORS[index] })}
          />
        )}
      </div>
    </>
  );
}

/** Scrolls to a key that was opened. Gives the focus a place if its element has gone, as when a narrow window changes sides. */
function useKeyInView(key: string | undefined) {
  const root = useRef<HTMLDivElement>(null);
  const former = useRef(key);
  useEffect(() => {
    const active = document.activeElement;
    const isLost = active === document.body || active?.checkVisibility() === false;
    const place = key === undefined ? ".keys-search input" : ".keys-open h2";
    if (isLost && former.current !== key) root.current!.querySelector<HTMLElement>(place)?.focus();
    former.current = key;
    root.current!.querySelector("[aria-current=true]")?.scrollIntoView({ block: "nearest" });
    if (key !== undefined) scrollTo(0, 0);
  }, [key]);
  return root;
}

/** The keys that the search finds: as pages of a list, or summed up by a survey. Only the one that is shown reads. */
function useFoundKeys(database: BrowsedDatabase, at: KeysLocation) {
  const [round, setRound] = useState(0);
  const again = () => setRound((count) => count + 1);
  const hasSurvey = at.view !== undefined && !isExactSearch(at.match);
  const sourceOf = () => (hasSurvey ? NO_KEYS : keySource(database, at.match, at.type));
  const pager = usePager(sourceOf, PAGE_SIZE, [database, at.match, at.type, round, hasSurvey]);
  const survey = useSurvey(database, at, round, hasSurvey);
  /** Puts `row` in the place of the open key; undefined removes it. */
  const onFacts = (row: KeyRow | undefined) => {
    survey.tree.amend(at.key!, row);
    pager.amend((rows) => rows.flatMap((each) => (each.key === at.key ? (row ?? []) : each)));
  };
  const openNew = (name: string) => {
    const row = { key: name, type: undefined, ttlMs: undefined, storedBytes: undefined };
    pager.amend((rows) => [row, ...rows.filter((each) => each.key !== name)]);
    if (hasSurvey && survey.tree.root.count <= QUICK_SURVEY_KEYS) again();
    go({ key: name });
  };
  const onLeft = (name: string | undefined) => {
    onFacts(undefined);
    if (name === undefined) go({ key: undefined });
    else openNew(name);
  };
  return { pager, survey: hasSurvey ? survey : undefined, round, again, onFacts, openNew, onLeft };
}

/** The dialog keeps the database and the type with which it was opened, whatever happens to the address. */
function useDeletion(scope: Omit<DeletionScope, "match">, onDeleted: () => void) {
  const [opened, setOpened] = useState<DeletionScope>();
  const onClose = (hasBegun: boolean) => {
    setOpened(undefined);
    if (hasBegun) onDeleted();
  };
  return {
    open: (match: string) => setOpened({ ...scope, match }),
    shown: opened !== undefined && <DeleteDialog scope={opened} onClose={onClose} />,
  };
}

export function KeysPage() {
  const at = useLocation();
  const { key } = at;
  const database = useMemo(() => new BrowsedDatabase(call, at.database), [at.database]);
  const [version, setVersion] = useState(0);
  const refresh = () => setVersion((count) => count + 1);
  const { pager, survey, round, again, onFacts, openNew, onLeft } = useFoundKeys(database, at);
  const { ask, shown } = useEdits(refresh);
  const deletion = useDeletion({ database, type: at.type }, () => {
    again();
    refresh();
  });
  const { value: counts = [] } = useKept(
    (signal) => call<DatabaseCounts>("keys-counts", {}, signal),
    [at.database, round, version],
  );
  const total = counts[at.database];
  const title = (
    <>
      Keys {typeof total === "number" && <span class="keys-total muted">{countText(total)}</span>}
    </>
  );
  const actions = (
    <>
      <Button aria-label="Delete by pattern" onClick={() => deletion.open(at.match)}>
        Delete…
      </Button>
      <Button kind="primary" onClick={() => ask(newKeyForm(database, openNew))}>
        New key
      </Button>
    </>
  );
  const classes = `keys ${key === undefined ? "" : "has-key"} ${at.view ? "has-survey" : ""}`;
  const hasLargest = key === undefined && at.view === "tree" && !!survey?.tree.largest.length;
  return (
    <div ref={useKeyInView(key)} class={classes}>
      <Card class="stack keys-tight keys-side" title={title} actions={actions}>
        <Search at={at} counts={counts} again={again} />
        {survey === undefined && <KeyList pager={pager} at={at} />}
        {survey && <SurveyView {...{ database, at, survey }} onDelete={deletion.open} />}
      </Card>
      <Card class="stack keys-open" title={hasLargest ? "Largest keys" : undefined}>
        {hasLargest && <LargestKeys {...{ database, at, survey }} />}
        {key === undefined && !hasLargest && <Empty>Choose a key to see its value.</Empty>}
        {key !== undefined && (
          <>
            <a class="keys-back" href={hashOfLocation({ ...at, key: undefined })}>
              ‹ Back to the list
            </a>
            <KeyView
              key={`${at.database} ${key}`}
              {...{ target: { database, key }, version, ask, refresh, onLeft, onFacts }}
            />
          </>
        )}
      </Card>
      {shown}
      {deletion.shown}
    </div>
  );
}
