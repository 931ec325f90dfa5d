/** The key browser: the search beside the open key. The URL's hash has both; a narrow window shows one of them. */

import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import { DATA_TYPES } from "../../../../base/record/data-types.ts";
import { call, messageOf, useSession } from "../api.ts";
import { textOfBytes } from "../bytes.ts";
import { countText } from "../ui/figures.ts";
import { Button, Card, Empty, Notice } from "../ui/parts.tsx";
import { Choice, SearchBox } from "./controls.tsx";
import { BrowsedDatabase } from "./database.ts";
import { EditDialog, type EditForm, type EditValues, OutcomeNotice } from "./edit-form.tsx";
import type { EditOutcome } from "./edits.ts";
import { newKeyForm } from "./forms.tsx";
import { KeyList } from "./key-list.tsx";
import { KeyView } from "./key-view.tsx";
import { hashOfLocation, KEY_TYPES, type KeysLocation, locationOfHash } from "./location.ts";
import type { Pager } from "./pager.ts";
import { useKept, usePager } from "./paging.tsx";
import { type KeyRow, keySource } from "./sources.ts";
import "./keys.css";

const PAGE_SIZE = 100;
const DONE_SHOWN_MS = 4000;
const TYPES = [undefined, ...DATA_TYPES];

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
  readonly pager: Pager<KeyRow>;
  /** Searches again. */
  again(): void;
}

function Search({ at, pager, again }: SearchProps) {
  const { databases } = useSession();
  const search = (match: string) => (match === at.match ? again() : go({ match }));
  const numbers = Array.from({ length: databases }, (_, number) => `Database ${number}`);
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
      <KeyList pager={pager} at={at} />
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

export function KeysPage() {
  const at = useLocation();
  const { key } = at;
  const database = useMemo(() => new BrowsedDatabase(call, at.database), [at.database]);
  const [version, setVersion] = useState(0);
  const [round, setRound] = useState(0);
  const refresh = () => setVersion((count) => count + 1);
  const sourceOf = () => keySource(database, at.match, at.type);
  const pager = usePager(sourceOf, PAGE_SIZE, [database, at.match, at.type, round]);
  const { ask, shown } = useEdits(refresh);
  const total = useKept(
    async (signal) => (await database.run([["DBSIZE"]], signal))[0],
    [at.database, round, version],
  ).value;
  /** Puts `row` in the place of a key in the list; undefined removes it. */
  const replace = (old: string, row: KeyRow | undefined) =>
    pager.amend((rows) => rows.flatMap((each) => (each.key === old ? (row ?? []) : each)));
  const openNew = (name: string) => {
    const row = { key: name, type: undefined, ttlMs: undefined };
    pager.amend((rows) => [row, ...rows.filter((each) => each.key !== name)]);
    go({ key: name });
  };
  const onLeft = (name: string | undefined) => {
    replace(key!, undefined);
    if (name === undefined) go({ key: undefined });
    else openNew(name);
  };
  const title = (
    <>
      Keys {typeof total === "number" && <span class="keys-total muted">{countText(total)}</span>}
    </>
  );
  const create = (
    <Button kind="primary" onClick={() => ask(newKeyForm(database, openNew))}>
      New key
    </Button>
  );
  return (
    <div ref={useKeyInView(key)} class={key === undefined ? "keys" : "keys has-key"}>
      <Card class="stack keys-tight keys-side" title={title} actions={create}>
        <Search at={at} pager={pager} again={() => setRound(round + 1)} />
      </Card>
      <Card class="stack keys-open">
        {key === undefined ? (
          <Empty>Choose a key to see its value.</Empty>
        ) : (
          <>
            <a class="keys-back" href={hashOfLocation({ ...at, key: undefined })}>
              ‹ Back to the list
            </a>
            <KeyView
              key={`${at.database} ${key}`}
              {...{ target: { database, key }, version, ask, refresh, onLeft }}
              onFacts={(facts) => replace(key, facts)}
            />
          </>
        )}
      </Card>
      {shown}
    </div>
  );
}
