/** The elements of a hash, list, set, sorted set or stream: a filter or a jump, pages, and the buttons for changes. */
import { useState } from "preact/hooks";
import { Button, Dialog, Table } from "../ui/parts.tsx";
import { Choice, SearchBox } from "./controls.tsx";
import type { StringCell } from "./database.ts";
import type { EditForm } from "./edit-form.tsx";
import {
  additionForm,
  changeForm,
  ELEMENT_NOUNS,
  expiryForm,
  pluralOf,
  removalForm,
  ttlText,
  wholeOf,
} from "./forms.tsx";
import type { ElementsType } from "./location.ts";
import { PagerBar, PagerStatus, usePager } from "./paging.tsx";
import { type BrowsedKey, type ElementRow, elementSource, placeOf } from "./sources.ts";
import { scoreText } from "./spelling.ts";
import { Preview, StringViewer } from "./string-views.tsx";

const PAGE_SIZES = [50, 200, 1000];
/** An entry shows this many fields at first, and so many more with each click. */
const FIELDS_SHOWN = 6;
const FIELDS_MORE = 200;

interface TableLayout {
  readonly columns: readonly string[];
  /** Whether the first column is an index, a rank or an ID. */
  readonly hasPlaces?: true;
  readonly hasFilter?: true;
  readonly canEdit?: true;
  /** The label of the box that goes to a place. placeOf() has to read what is typed there. */
  readonly jump?: string;
  readonly orders?: readonly [string, string];
  readonly startsReversed?: true;
}

const LAYOUTS: Readonly<Record<ElementsType, TableLayout>> = {
  hash: { columns: ["Field", "Value", "Expires in"], hasFilter: true, canEdit: true },
  list: { columns: ["Index", "Value"], hasPlaces: true, canEdit: true, jump: "Go to index" },
  set: { columns: ["Member"], hasFilter: true, canEdit: true },
  zset: {
    columns: ["Rank", "Member", "Score"],
    hasPlaces: true,
    hasFilter: true,
    canEdit: true,
    jump: "Go to score",
    orders: ["Lowest first", "Highest first"],
  },
  stream: {
    columns: ["ID", "Fields"],
    hasPlaces: true,
    jump: "Go to ID or time",
    orders: ["Oldest first", "Newest first"],
    startsReversed: true,
  },
};

export interface ValueProps {
  readonly target: BrowsedKey;
  /** Changes when the key has to be read again. */
  readonly version: number;
  /** Opens the dialog of a change. */
  ask(form: EditForm | Promise<EditForm>): void;
}

interface RowProps extends Pick<ValueProps, "target" | "ask"> {
  readonly type: ElementsType;
  readonly row: ElementRow;
  readonly page: readonly ElementRow[];
  view(cell: StringCell): void;
}

function Cell({ cell, view }: { readonly cell: StringCell } & Pick<RowProps, "view">) {
  return (
    <button type="button" class="keys-cell" onClick={() => view(cell)}>
      {/^ +$/.test(cell.bytes) && <span class="unseen">spaces</span>}
      <Preview string={cell} />
    </button>
  );
}

function EntryFields({ row, view }: RowProps) {
  const [count, setCount] = useState(FIELDS_SHOWN);
  const fields = row.fields!;
  const more = fields.length / 2 - count;
  return (
    <div class="keys-fields">
      {fields.slice(0, 2 * count).map((cell, at) => (
        <Cell key={at} cell={cell} view={view} />
      ))}
      {more > 0 && (
        <Button kind="quiet" class="small" onClick={() => setCount(count + FIELDS_MORE)}>
          {more} more
        </Button>
      )}
    </div>
  );
}

function timeOfId(id: string): string {
  const date = new Date(Number.parseInt(id, 10));
  const year = date.getFullYear();
  return year > 2000 && year < 2200 ? date.toLocaleString() : "";
}

function Row(props: RowProps) {
  const { target, type, row, view, ask } = props;
  const editExpiry = async () =>
    expiryForm(target, row.ttlMs, (await wholeOf(target, row.name!)).bytes);
  return (
    <tr>
      {LAYOUTS[type].hasPlaces && (
        <td class="keys-place mono muted">
          {row.place ?? "–"}
          {type === "stream" && <small>{timeOfId(row.place!)}</small>}
        </td>
      )}
      {[row.name, row.value].map(
        (cell, at) =>
          cell && (
            <td key={at}>
              <Cell cell={cell} view={view} />
            </td>
          ),
      )}
      {type === "stream" && (
        <td>
          <EntryFields key={row.place} {...props} />
        </td>
      )}
      {type === "zset" && <td class="number mono">{scoreText(row.score!)}</td>}
      {type === "hash" && (
        <td class="number">
          <Button
            kind="quiet"
            class="small muted"
            title="Change the expiry"
            onClick={() => ask(editExpiry())}
          >
            {row.ttlMs === undefined ? "–" : ttlText(row.ttlMs)}
            <span class="unseen"> Change the expiry</span>
          </Button>
        </td>
      )}
      <td class="number keys-actions">
        {LAYOUTS[type].canEdit && (
          <Button kind="quiet" class="small" onClick={() => ask(changeForm(target, props))}>
            Edit
          </Button>
        )}
        <Button kind="quiet" class="small" onClick={() => ask(removalForm(target, props))}>
          Delete
        </Button>
      </td>
    </tr>
  );
}

function Elements(props: Omit<RowProps, "row" | "view">) {
  const { target, type, page } = props;
  const [viewed, setViewed] = useState<StringCell>();
  const close = () => setViewed(undefined);
  return (
    <>
      {page.length > 0 && (
        <Table label={`The ${pluralOf(type)}`} class={`keys-table of-${type}`}>
          <thead>
            <tr>
              {LAYOUTS[type].columns.map((name) => (
                <th key={name}>{name}</th>
              ))}
              <th>
                <span class="unseen">Actions</span>
              </th>
            </tr>
          </thead>
          <tbody>
            {page.map((row, at) => (
              <Row key={at} {...props} row={row} view={setViewed} />
            ))}
          </tbody>
        </Table>
      )}
      {viewed !== undefined && (
        <Dialog
          title="Content"
          class="keys-dialog"
          onClose={close}
          actions={<Button onClick={close}>Close</Button>}
        >
          <StringViewer read={(offset, signal) => target.database.piece(viewed, offset, signal)} />
        </Dialog>
      )}
    </>
  );
}

export function ElementTable(props: ValueProps & { readonly type: ElementsType }) {
  const { target, type, version, ask } = props;
  const layout = LAYOUTS[type];
  const [filter, setFilter] = useState("");
  const [isReversed, setReversed] = useState(layout.startsReversed === true);
  const [size, setSize] = useState(0);
  const view = { type, filter, isReversed };
  const sourceOf = () => elementSource(target, view);
  const pager = usePager(sourceOf, PAGE_SIZES[size]!, [filter, isReversed], version);
  const noun = pluralOf(type);
  const [jump, orders] = filter === "" ? [layout.jump, layout.orders] : [];
  const goTo = (typed: string) =>
    void (typed.trim() === ""
      ? pager.first()
      : pager.jump((signal) => placeOf(target, view, typed.trim(), signal)));
  return (
    <div class="stack keys-tight">
      <div class="row keys-tools">
        {layout.hasFilter && <SearchBox label="Filter: name or pattern*" onEnter={setFilter} />}
        {jump !== undefined && <SearchBox label={jump} onEnter={goTo} />}
        {orders !== undefined && (
          <Choice
            label="Order"
            choices={orders}
            index={Number(isReversed)}
            onChange={(at) => setReversed(at === 1)}
          />
        )}
        <Button onClick={() => ask(additionForm(target, type))}>Add {ELEMENT_NOUNS[type]}</Button>
      </div>
      <PagerBar pager={pager} noun={noun}>
        <Choice
          label="Size of a page"
          choices={PAGE_SIZES.map((each) => `${each} a page`)}
          index={size}
          onChange={setSize}
        />
      </PagerBar>
      <PagerStatus pager={pager} noun={noun}>
        {filter === ""
          ? `There are no ${noun}.`
          : `No ${ELEMENT_NOUNS[type]} matches. * stands for any text.`}
      </PagerStatus>
      <Elements target={target} type={type} ask={ask} page={pager.state.rows} />
    </div>
  );
}
