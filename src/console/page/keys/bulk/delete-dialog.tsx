/** Deletion by pattern: the pattern, a preview of its keys, and the progress. Only a pattern that was previewed can be confirmed. */
import { useMemo, useState } from "preact/hooks";
import type { DataType } from "../../../../base/record/data-types.ts";
import { useSession } from "../../api.ts";
import { bytesOfText, textOfBytes } from "../../bytes.ts";
import { bytesText, countOf } from "../../ui/figures.ts";
import { Button, Dialog, Notice } from "../../ui/parts.tsx";
import type { BrowsedDatabase } from "../database.ts";
import { KeyName } from "../key-list.tsx";
import { KEY_TYPES } from "../location.ts";
import { patternOf } from "../spelling.ts";
import { DeletionWalk, KeySurvey } from "./key-walk.ts";
import { type PrefixFolder, PrefixTree, type SizedKey } from "./prefix-tree.ts";
import { sumsText, useWalk, WalkStatus } from "./walk-status.tsx";

/** A click deletes up to this many keys. For more, or an unknown number, the user types a word. */
const CLICK_KEYS_MAX = 1000;
const WORD = "delete";
const EXAMPLES = 8;

export interface DeletionScope {
  readonly database: BrowsedDatabase;
  /** As typed into the search box. */
  readonly match: string;
  readonly type: DataType | undefined;
}

function* keysIn({ keys, folders }: PrefixFolder): Generator<SizedKey> {
  yield* keys;
  for (const folder of folders.values()) yield* keysIn(folder);
}

function Examples({ tree }: { readonly tree: PrefixTree }) {
  const keys = (tree.unmeasured === 0 ? tree.largest : [...keysIn(tree.root)]).slice(0, EXAMPLES);
  const rest = tree.root.count - keys.length;
  return (
    <ul class="keys-examples" aria-label="Keys that match">
      {keys.map(({ key, storedBytes }) => (
        <li key={key}>
          <KeyName name={key} />
          {storedBytes !== undefined && <small class="keys-figure">{bytesText(storedBytes)}</small>}
        </li>
      ))}
      {rest > 0 && <li class="muted">and {countOf(rest, "more key")}</li>}
    </ul>
  );
}

function Kept({ count }: { readonly count: number }) {
  return count === 0 ? null : (
    <p class="muted">Left out: {countOf(count, "key")} that you may not delete.</p>
  );
}

interface PreviewProps extends DeletionScope {
  onConfirm(deletion: DeletionWalk): void;
  onClose(): void;
}

function DeletionPreview({ database, match, type, onConfirm, onClose }: PreviewProps) {
  const selection = { pattern: patternOf(match), type };
  const survey = useMemo(
    () => new KeySurvey(database, { ...selection, isForDeletion: true }, new PrefixTree(":")),
    [],
  );
  useWalk(survey);
  const [word, setWord] = useState("");
  const { count } = survey.tree.root;
  const isComplete = survey.status === "done";
  const needsWord = count > 0 && (!isComplete || count > CLICK_KEYS_MAX);
  const canDelete = count > 0 && (!needsWord || word.trim().toLowerCase() === WORD);
  return (
    <>
      <WalkStatus walk={survey} doing="Counting" />
      {count === 0 && isComplete && <Notice>There is no key to delete.</Notice>}
      {count > 0 && (
        <div class="stack keys-tight">
          <strong>
            {isComplete ? sumsText(survey.tree) : `At least ${sumsText(survey.tree)}`}
          </strong>
          <Examples tree={survey.tree} />
          <p>
            This cannot be undone. It also deletes matching keys that were written after this
            preview.
          </p>
        </div>
      )}
      <Kept count={survey.hidden} />
      {needsWord && (
        <label class="field">
          Type “{WORD}” to confirm
          <input
            autocomplete="off"
            value={word}
            onInput={(event) => setWord(event.currentTarget.value)}
          />
        </label>
      )}
      <div class="row end">
        <Button onClick={onClose}>Cancel</Button>
        <Button
          kind="danger"
          disabled={!canDelete}
          onClick={() => onConfirm(new DeletionWalk(database, selection))}
        >
          {isComplete ? `Delete ${countOf(count, "key")}` : "Delete all that match"}
        </Button>
      </div>
    </>
  );
}

function DeletionProgress({ deletion }: { readonly deletion: DeletionWalk }) {
  const { deleted, isExact, status, isBusy, hidden } = deletion;
  const text = `Deleted ${isExact ? "" : "at least "}${countOf(deleted, "key")}`;
  return (
    <>
      {status === "done" ? <Notice tone="ok">{text}.</Notice> : <strong>{text} so far</strong>}
      <WalkStatus walk={deletion} doing="Deleting" />
      {isBusy && <p class="muted">The deletion stops if you leave this page.</p>}
      <Kept count={hidden} />
    </>
  );
}

interface DeleteDialogProps {
  readonly scope: DeletionScope;
  onClose(hasBegun: boolean): void;
}

export function DeleteDialog({ scope, onClose }: DeleteDialogProps) {
  const { mode } = useSession();
  const [text, setText] = useState(textOfBytes(scope.match));
  const [previewed, setPreviewed] = useState(text);
  const [deletion, setDeletion] = useState<DeletionWalk>();
  useWalk(deletion);
  const close = () =>
    deletion?.status === "running" ? deletion.stop() : onClose(deletion !== undefined);
  const hasPreview = deletion === undefined && text !== "" && text === previewed;
  const preview = (event: Event) => {
    event.preventDefault();
    setPreviewed(text);
  };
  return (
    <Dialog title="Delete keys by pattern" class="keys-deletion" onClose={close}>
      <form class="field" onSubmit={preview}>
        <div class="row">
          <input
            class="mono"
            aria-label="Pattern"
            placeholder="Pattern, such as session:*"
            spellcheck={false}
            autocomplete="off"
            autocapitalize="off"
            readOnly={deletion !== undefined}
            value={text}
            onInput={(event) => setText(event.currentTarget.value)}
          />
          {deletion === undefined && (
            <Button type="submit" disabled={text === "" || hasPreview}>
              Preview
            </Button>
          )}
        </div>
        <small class="muted">
          {scope.type === undefined
            ? "Keys of all types"
            : `Only keys of the type ${KEY_TYPES[scope.type]}`}
          , in {mode === "sharded" ? "the whole cluster" : `database ${scope.database.number}`}
        </small>
      </form>
      {deletion !== undefined && <DeletionProgress deletion={deletion} />}
      {hasPreview ? (
        <DeletionPreview
          key={text}
          {...scope}
          match={bytesOfText(text)}
          onConfirm={setDeletion}
          onClose={close}
        />
      ) : (
        <div class="row end">
          <Button disabled={deletion?.isBusy} onClick={close}>
            {deletion === undefined ? "Cancel" : "Close"}
          </Button>
        </div>
      )}
    </Dialog>
  );
}
