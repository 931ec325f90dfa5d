/** The forms of all changes: what each asks, and which edit it sends. */
import {
  BLOOM_TYPE,
  COUNT_MIN_TYPE,
  CUCKOO_TYPE,
  type DataType,
  DIGEST_TYPE,
  JSON_TYPE,
  SERIES_TYPE,
  TOP_K_TYPE,
  VECTOR_SET_TYPE,
} from "../../../base/record/data-types.ts";
import { countOf, durationText } from "../ui/figures.ts";
import {
  type BrowsedDatabase,
  isWhole,
  PIECE_BYTES,
  type StringCell,
  type StringStart,
} from "./database.ts";
import type { EditField, EditForm, EditValues } from "./edit-form.tsx";
import {
  addElement,
  addItem,
  addSample,
  changeElement,
  changeString,
  createKey,
  deleteElement,
  deleteKey,
  renameKey,
  type ShownElement,
  setExpiry,
} from "./edits.ts";
import { type ElementsType, KEY_TYPES } from "./location.ts";
import type { BrowsedKey, KeyFacts } from "./sources.ts";
import { scoreText, ttlMsOf } from "./spelling.ts";
import { Preview } from "./string-views.tsx";

export const ELEMENT_NOUNS: Readonly<Record<DataType, string>> = {
  string: "byte",
  hash: "field",
  list: "element",
  set: "member",
  zset: "member",
  stream: "entry",
  [JSON_TYPE]: "byte",
  [BLOOM_TYPE]: "item",
  [CUCKOO_TYPE]: "item",
  [COUNT_MIN_TYPE]: "item",
  [TOP_K_TYPE]: "place",
  [DIGEST_TYPE]: "sample",
  [SERIES_TYPE]: "sample",
  [VECTOR_SET_TYPE]: "element",
};

export const pluralOf = (type: DataType): string =>
  `${ELEMENT_NOUNS[type]}s`.replace(/entrys$/, "entries");

export function lengthText(type: DataType, length: number): string {
  return countOf(length, ELEMENT_NOUNS[type]).replace(/entrys$/, "entries");
}

export const ttlText = (ttlMs: number): string => durationText(Math.ceil(ttlMs / 1000));

const FIELD: EditField = { name: "field", label: "Field", kind: "line" };
const MEMBER: EditField = { name: "member", label: "Member", kind: "lines" };
const VALUE: EditField = { name: "value", label: "Value", kind: "lines" };
const SCORE: EditField = { name: "score", label: "Score", kind: "plain", initial: "0" };
export const JSON_VALUE: EditField = {
  name: "json",
  label: "JSON",
  kind: "lines",
  hint: "A string needs its quotes.",
};
const CAPACITY: EditField = { name: "capacity", label: "Capacity", kind: "plain", initial: "1000" };
const ERROR_RATE: EditField = {
  name: "errorRate",
  label: "Error rate",
  kind: "plain",
  initial: "0.01",
};
const PLACES: EditField = { name: "places", label: "Places", kind: "plain", initial: "10" };
const COMPRESSION: EditField = {
  name: "compression",
  label: "Compression",
  kind: "plain",
  initial: "100",
};
const RETENTION: EditField = {
  name: "retention",
  label: "Retention",
  kind: "plain",
  hint: "Such as 12h or 30d. Empty: it keeps all samples.",
};
export const VECTOR_FIELDS: readonly EditField[] = [
  { name: "element", label: "Element", kind: "line" },
  { name: "vector", label: "Vector", kind: "plain", hint: "Numbers, such as 0.1, -2, 3." },
];
const TTL: EditField = {
  name: "ttl",
  label: "Time to live",
  kind: "plain",
  hint: "Such as 90s, 15m, 1h 30m or 7d. Empty: it does not expire.",
};
const END: EditField = {
  name: "end",
  label: "Place",
  kind: "choice",
  initial: "last",
  choices: { last: "At the end", first: "At the start" },
};
const ELEMENT_FIELDS: Readonly<Record<DataType, readonly EditField[]>> = {
  string: [VALUE],
  hash: [FIELD, VALUE],
  list: [VALUE],
  set: [MEMBER],
  zset: [MEMBER, SCORE],
  stream: [FIELD, VALUE],
  [JSON_TYPE]: [JSON_VALUE],
  [BLOOM_TYPE]: [CAPACITY, ERROR_RATE],
  [CUCKOO_TYPE]: [CAPACITY],
  [COUNT_MIN_TYPE]: [ERROR_RATE],
  [TOP_K_TYPE]: [PLACES],
  [DIGEST_TYPE]: [COMPRESSION],
  [SERIES_TYPE]: [RETENTION],
  [VECTOR_SET_TYPE]: VECTOR_FIELDS,
};

const elementOf = ({
  field,
  member,
  value,
  score,
  end,
  json,
  element,
  vector,
  capacity,
  places,
  compression,
  errorRate,
  retention = "",
}: EditValues) => ({
  name: field ?? member ?? element,
  value: value ?? json ?? vector,
  capacity: (capacity ?? places ?? compression)?.trim(),
  errorRate: errorRate?.trim(),
  retentionMs: ttlMsOf(retention),
  score: score?.trim(),
  isFirst: end === "first",
});

export function Subject({
  label,
  string,
}: {
  readonly label: string;
  readonly string: string | StringStart;
}) {
  const start = typeof string === "string" ? { bytes: string, length: string.length } : string;
  return (
    <p class="keys-subject">
      <span class="muted">{label}</span> <Preview string={start} />
    </p>
  );
}

function subjectOf({ type, row }: ShownElement) {
  switch (type) {
    case "stream":
      return <Subject label="Entry" string={row.place!} />;
    case "list":
      return <Subject label={`Index ${row.place}`} string={row.value!} />;
    case "hash":
      return <Subject label="Field" string={row.name!} />;
    case "set":
    case "zset":
      return <Subject label="Member" string={row.name!} />;
  }
}

export function newKeyForm(database: BrowsedDatabase, onDone: (key: string) => void): EditForm {
  const ofTypes = [
    FIELD,
    MEMBER,
    SCORE,
    VALUE,
    JSON_VALUE,
    CAPACITY,
    ERROR_RATE,
    PLACES,
    COMPRESSION,
    RETENTION,
    ...VECTOR_FIELDS,
  ].map((field) => ({
    ...field,
    isShown: ({ type }: EditValues) => ELEMENT_FIELDS[type as DataType].includes(field),
  }));
  return {
    title: "New key",
    fields: [
      { name: "key", label: "Name", kind: "line" },
      { name: "type", label: "Type", kind: "choice", initial: "string", choices: KEY_TYPES },
      ...ofTypes,
      TTL,
    ],
    action: "Create",
    done: "The key was created.",
    submit({ key, type, ttl, ...element }) {
      const target = { database, key: key! };
      return createKey(target, type as DataType, elementOf(element), ttlMsOf(ttl!));
    },
    onDone: ({ key }) => onDone(key!),
  };
}

export function renameForm(target: BrowsedKey, onDone: (key: string) => void): EditForm {
  return {
    title: "Rename the key",
    fields: [{ name: "key", label: "New name", kind: "line", initial: target.key }],
    action: "Rename",
    done: "The key was renamed.",
    submit: ({ key }) => renameKey(target, key!),
    onDone: ({ key }) => onDone(key!),
  };
}

export function deleteKeyForm(target: BrowsedKey, facts: KeyFacts, onDone: () => void): EditForm {
  const content = facts.length === undefined ? "value" : lengthText(facts.type, facts.length);
  return {
    title: "Delete the key?",
    intro: (
      <>
        <Subject label={KEY_TYPES[facts.type]} string={target.key} />
        <p>This deletes the key with its {content}, and cannot be undone.</p>
      </>
    ),
    action: "Delete",
    done: "The key was deleted.",
    isDanger: true,
    submit: () => deleteKey(target),
    onDone,
  };
}

/** For the key, or for one field of a hash. */
export function expiryForm(
  target: BrowsedKey,
  ttlMs: number | undefined,
  field?: string,
): EditForm {
  const now = ttlMs === undefined || ttlMs < 0 ? undefined : ttlText(ttlMs);
  return {
    title: field === undefined ? "Expiry of the key" : "Expiry of the field",
    intro: <Subject label={field === undefined ? "Key" : "Field"} string={field ?? target.key} />,
    fields: [{ ...TTL, initial: now ?? "" }],
    action: "Save",
    done: "The expiry was saved.",
    // The time that is shown is rounded down by up to an hour, and is not current. Saving it would move the expiry.
    submit: ({ ttl }) =>
      ttl === now ? Promise.resolve({ kind: "done" }) : setExpiry(target, ttlMsOf(ttl!), field),
  };
}

export function stringForm(target: BrowsedKey, old: StringStart): EditForm {
  return {
    title: "Edit the value",
    intro: <Subject label="Key" string={target.key} />,
    fields: [{ ...VALUE, initial: old.bytes }],
    action: "Save",
    done: "The value was saved.",
    submit: ({ value }) => changeString(target, old, value!),
  };
}

export function additionForm(target: BrowsedKey, type: ElementsType): EditForm {
  return {
    title: `Add ${/^[aeiou]/.test(ELEMENT_NOUNS[type]) ? "an" : "a"} ${ELEMENT_NOUNS[type]}`,
    fields: [...ELEMENT_FIELDS[type], ...(type === "list" ? [END] : [])],
    action: "Add",
    done: `The ${ELEMENT_NOUNS[type]} was added.`,
    submit: (values) => addElement(target, type, elementOf(values)),
  };
}

export function itemForm(target: BrowsedKey): EditForm {
  return {
    title: "Add an item",
    fields: [
      { name: "item", label: "Item", kind: "line", hint: "An item cannot be removed again." },
    ],
    action: "Add",
    done: "The item was added.",
    submit: ({ item }) => addItem(target, item!),
  };
}

export function sampleForm(target: BrowsedKey): EditForm {
  const hint = "Milliseconds since 1970. Empty: the server's time.";
  return {
    title: "Add a sample",
    fields: [
      { ...VALUE, kind: "plain" },
      { name: "time", label: "Timestamp", kind: "plain", hint },
    ],
    action: "Add",
    done: "The sample was accepted.",
    submit: ({ time, value }) => addSample(target, time!.trim() || "*", value!.trim()),
  };
}

/** Reads the rest of a string that a table shows cut. */
export async function wholeOf({ database }: BrowsedKey, cell: StringCell): Promise<StringCell> {
  const whole = cell.length > PIECE_BYTES ? cell : { ...cell, ...(await database.piece(cell, 0)) };
  if (isWhole(whole)) return whole;
  throw new Error(`The console changes no string beyond ${PIECE_BYTES >> 10} KiB. Use a client.`);
}

export async function changeForm(target: BrowsedKey, shown: ShownElement): Promise<EditForm> {
  const { type } = shown;
  const row = { ...shown.row };
  if (row.name !== undefined) row.name = await wholeOf(target, row.name);
  if (row.value !== undefined) row.value = await wholeOf(target, row.value);
  const initials: Record<string, string | undefined> = {
    member: row.name?.bytes,
    value: row.value?.bytes,
    score: row.score && scoreText(row.score),
  };
  const fields = ELEMENT_FIELDS[type].filter((field) => field !== FIELD);
  return {
    title:
      type === "list"
        ? `Edit the element at index ${row.place}`
        : `Edit the ${ELEMENT_NOUNS[type]}`,
    intro: type === "hash" && subjectOf(shown),
    fields: fields.map((field) => ({ ...field, initial: initials[field.name]! })),
    action: "Save",
    done: `The ${ELEMENT_NOUNS[type]} was saved.`,
    submit: (values) => changeElement(target, { ...shown, row }, elementOf(values)),
  };
}

export async function removalForm(target: BrowsedKey, shown: ShownElement): Promise<EditForm> {
  const row = { ...shown.row };
  if (row.name !== undefined) row.name = await wholeOf(target, row.name);
  return {
    title: `Delete the ${ELEMENT_NOUNS[shown.type]}?`,
    intro: (
      <>
        {subjectOf(shown)}
        <p>This cannot be undone.</p>
      </>
    ),
    action: "Delete",
    done: `The ${ELEMENT_NOUNS[shown.type]} was deleted.`,
    isDanger: true,
    submit: () => deleteElement(target, { ...shown, row }),
  };
}
