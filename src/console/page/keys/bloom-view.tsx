/** A Bloom filter: its BF.INFO, and a test for one item. A filter cannot list its items. */
import { useState } from "preact/hooks";
import { usePoll } from "../api.ts";
import { bytesText, countText } from "../ui/figures.ts";
import { Button, Empty, Notice } from "../ui/parts.tsx";
import { SearchBox } from "./controls.tsx";
import type { ValueProps } from "./element-table.tsx";
import { itemForm, Subject } from "./forms.tsx";
import { percentText, useKept } from "./paging.tsx";
import { pairsOf } from "./sources.ts";

function ItemTest({
  target: { database, key },
  version,
  item,
}: ValueProps & { readonly item: string }) {
  const { value, error } = usePoll(
    (signal) => database.read(["BF.EXISTS", key, item], signal),
    Number.POSITIVE_INFINITY,
    [item, version],
  );
  if (error !== undefined) return <Notice tone="bad">{error}</Notice>;
  if (value === undefined) return null;
  return (
    <Notice tone={value === 1 ? "ok" : "neutral"}>
      <Subject
        label={value === 1 ? "Probably in the filter:" : "Not in the filter:"}
        string={item}
      />
    </Notice>
  );
}

function figureText(name: string, figure: number | null): string {
  if (figure === null) return "none";
  return name === "Size" ? bytesText(figure) : countText(figure);
}

export function BloomValue(props: ValueProps) {
  const { target, version, ask } = props;
  const [item, setItem] = useState("");
  const { value, error } = useKept(
    (signal) => target.database.read(["BF.INFO", target.key], signal),
    [version],
  );
  if (error !== undefined) return <Notice tone="bad">{error}</Notice>;
  if (value === undefined) return <Empty>Loading…</Empty>;
  const info = new Map(pairsOf(value as unknown[]) as [string, number | null][]);
  const share = info.get("Number of items inserted")! / info.get("Capacity")!;
  return (
    <>
      <dl class="keys-figures">
        {[...info].map(([name, figure]) => (
          <div key={name}>
            <dt class="muted">{name}</dt>
            <dd>{figureText(name, figure)}</dd>
          </div>
        ))}
      </dl>
      <div class="keys-progress">
        <progress value={share} aria-label="Used capacity" />
        <span class="muted nowrap">{percentText(share)} of the capacity</span>
      </div>
      <div class="row keys-tools">
        <SearchBox label="Test an item" onEnter={setItem} />
        <Button onClick={() => ask(itemForm(target))}>Add item</Button>
      </div>
      {item !== "" && <ItemTest {...props} item={item} />}
    </>
  );
}
