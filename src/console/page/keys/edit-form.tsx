/** The dialog in which every change is typed or confirmed, and which tells its outcome. */
import type { ComponentChildren } from "preact";
import { useId, useState } from "preact/hooks";
import { messageOf } from "../api.ts";
import { bytesOfText, isText, textOfBytes } from "../bytes.ts";
import { Button, Dialog, Notice } from "../ui/parts.tsx";
import type { EditOutcome } from "./edits.ts";
import { escapeBytes, unescapeBytes } from "./spelling.ts";

/** Bytes, by the name of their field. */
export type EditValues = Readonly<Record<string, string>>;

export interface EditField {
  readonly name: string;
  readonly label: string;
  /** `line` and `lines` hold any bytes; `plain` a number or a time. */
  readonly kind: "line" | "lines" | "plain" | "choice";
  readonly initial?: string;
  readonly hint?: string;
  /** Labels by value. */
  readonly choices?: Readonly<Record<string, string>>;
  /** Given for a field that depends on a choice. */
  isShown?(choices: EditValues): boolean;
}

export interface EditForm {
  readonly title: string;
  readonly intro?: ComponentChildren;
  readonly fields?: readonly EditField[];
  /** The text of the button, and the message after success. */
  readonly action: string;
  readonly done: string;
  readonly isDanger?: boolean;
  /** May throw an Error for the user before it sends anything. */
  submit(values: EditValues): Promise<EditOutcome>;
  onDone?(values: EditValues): void;
}

/** What a text box has. Bytes that it would change or hide are escaped. */
interface Draft {
  readonly text: string;
  readonly isEscaped: boolean;
}

const fitsBox = (bytes: string, { kind }: EditField) =>
  isText(bytes) && (kind === "lines" || !bytes.includes("\n"));

function draftOf(bytes: string, field: EditField, isEscaped = !fitsBox(bytes, field)): Draft {
  if (!isEscaped) return { text: textOfBytes(bytes), isEscaped };
  const text = escapeBytes(bytes);
  return { text: field.kind === "lines" ? text : text.replaceAll("\n", "\\n"), isEscaped };
}

const bytesOfDraft = ({ text, isEscaped }: Draft) =>
  isEscaped ? unescapeBytes(text) : bytesOfText(text);

interface FieldProps {
  readonly field: EditField;
  readonly draft: Draft;
  onChange(draft: Draft): void;
  onError(message: string): void;
}

function EscapeSwitch({ field, draft, onChange, onError }: FieldProps) {
  const toggle = (event: Event) => {
    try {
      const bytes = bytesOfDraft(draft);
      if (draft.isEscaped && !fitsBox(bytes, field))
        throw new Error("These bytes need escapes: a text box would change or hide them.");
      onChange(draftOf(bytes, field, !draft.isEscaped));
    } catch (error) {
      event.preventDefault();
      onError(messageOf(error));
    }
  };
  return (
    <label class="keys-escapes muted">
      <input type="checkbox" checked={draft.isEscaped} onClick={toggle} /> Escapes
    </label>
  );
}

function Field(props: FieldProps) {
  const { field, draft, onChange } = props;
  const id = useId();
  const hint = draft.isEscaped ? "\\xNN is a byte, \\r is CR, \\\\ is a backslash." : field.hint;
  const common = {
    id,
    value: draft.text,
    "aria-describedby": hint === undefined ? undefined : `${id}-hint`,
    onInput: (event: Event) =>
      onChange({ ...draft, text: (event.currentTarget as HTMLInputElement).value }),
  };
  const typed = { ...common, class: "mono", spellcheck: false, autocomplete: "off" };
  return (
    <div class="field keys-field">
      <label for={id}>{field.label}</label>
      {field.kind === "lines" && <textarea {...typed} autocapitalize="off" rows={10} />}
      {(field.kind === "line" || field.kind === "plain") && (
        <input {...typed} autocapitalize="off" />
      )}
      {field.kind === "choice" && (
        <select {...common}>
          {Object.entries(field.choices!).map(([value, label]) => (
            <option key={value} value={value}>
              {label}
            </option>
          ))}
        </select>
      )}
      {field.kind.startsWith("line") && <EscapeSwitch {...props} />}
      {hint !== undefined && (
        <small id={`${id}-hint`} class="muted">
          {hint}
        </small>
      )}
    </div>
  );
}

export function OutcomeNotice({ outcome }: { readonly outcome: EditOutcome }) {
  if (outcome.kind === "done") return null;
  if (outcome.kind === "refused") return <Notice tone="bad">{outcome.message}</Notice>;
  if (outcome.kind === "conflict")
    return <Notice tone="warn">{outcome.message} Close this to see what is there now.</Notice>;
  return (
    <Notice tone="warn">
      <strong>It is not known whether the change was made.</strong> Look at the key before you
      repeat it.
      <p class="muted">{outcome.message}</p>
    </Notice>
  );
}

interface EditDialogProps {
  readonly form: EditForm;
  onOutcome(outcome: EditOutcome, values: EditValues): void;
  onClose(): void;
}

export function EditDialog({ form, onOutcome, onClose }: EditDialogProps) {
  const { fields = [] } = form;
  const [drafts, setDrafts] = useState<Readonly<Record<string, Draft>>>(() =>
    Object.fromEntries(fields.map((field) => [field.name, draftOf(field.initial ?? "", field)])),
  );
  const [outcome, setOutcome] = useState<EditOutcome | "sending">();
  const refuse = (message: string) => setOutcome({ kind: "refused", message });
  const texts = Object.fromEntries(fields.map(({ name }) => [name, drafts[name]!.text]));
  const shown = fields.filter((field) => field.isShown?.(texts) ?? true);
  // After a conflict the form is out of date, and a write in doubt must not be repeated unseen.
  const isOver = typeof outcome === "object" && outcome.kind !== "refused";
  const canSubmit = !isOver && outcome !== "sending";
  async function submit(event: Event) {
    event.preventDefault();
    if (!canSubmit) return;
    try {
      const values = Object.fromEntries(
        shown.map(({ name }) => [name, bytesOfDraft(drafts[name]!)]),
      );
      setOutcome("sending");
      const result = await form.submit(values);
      setOutcome(result);
      onOutcome(result, values);
    } catch (error) {
      refuse(messageOf(error));
    }
  }
  const onKeyDown = (event: KeyboardEvent) => {
    if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) void submit(event);
  };
  const isWide = fields.some(({ kind }) => kind === "lines");
  return (
    <Dialog title={form.title} class={isWide ? "keys-dialog" : undefined} onClose={onClose}>
      <form class="stack" onSubmit={(event) => void submit(event)} onKeyDown={onKeyDown}>
        {form.intro}
        {shown.map((field) => (
          <Field
            key={field.name}
            field={field}
            draft={drafts[field.name]!}
            onChange={(draft) => setDrafts((old) => ({ ...old, [field.name]: draft }))}
            onError={(message) => canSubmit && refuse(message)}
          />
        ))}
        {typeof outcome === "object" && <OutcomeNotice outcome={outcome} />}
        <div class="row end">
          <Button onClick={onClose}>{canSubmit ? "Cancel" : "Close"}</Button>
          <Button
            type="submit"
            kind={form.isDanger ? "danger" : "primary"}
            aria-disabled={!canSubmit}
          >
            {outcome === "sending" ? "Sending…" : form.action}
          </Button>
        </div>
      </form>
    </Dialog>
  );
}
