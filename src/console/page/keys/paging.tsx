/** Loading in components: a Pager with its buttons and the progress of its search, and single values. */
import type { ComponentChildren } from "preact";
import { useEffect, useMemo, useReducer } from "preact/hooks";
import { usePoll } from "../api.ts";
import { countText } from "../ui/figures.ts";
import { Button, Empty, Notice } from "../ui/parts.tsx";
import { Pager, type RowSource } from "./pager.ts";

/** A change of `inputs` or `count` begins at the first page. A change of `version` loads the same page again. */
export function usePager<Row>(
  sourceOf: () => RowSource<Row>,
  count: number,
  inputs: readonly unknown[],
  version = 0,
): Pager<Row> {
  const [, render] = useReducer<number, void>((renders) => renders + 1, 0);
  const pager = useMemo(() => new Pager(sourceOf(), count, render), [count, ...inputs]);
  useEffect(() => () => pager.stop(), [pager]);
  useEffect(() => void pager.reload(), [pager, version]);
  return pager;
}

/** Loads once, and again for other `inputs`. The former value stays meanwhile, and with it the focus. */
export function useKept<T>(load: (signal: AbortSignal) => Promise<T>, inputs: readonly unknown[]) {
  const { value, error } = usePoll(load, Number.POSITIVE_INFINITY, inputs);
  const kept = useMemo<{ value?: T }>(() => ({}), []);
  if (value !== undefined) kept.value = value;
  return { value: kept.value, error, isLoading: value === undefined && error === undefined };
}

export const percentText = (share = 0) => `${Math.floor(share * 100)} %`;

/** A button that keeps the focus when it has nothing to do, as at the last page. */
export function StepButton(props: { label: string; sign: string; isOn: boolean; go(): unknown }) {
  return (
    <Button
      class="small keys-step"
      aria-label={props.label}
      title={props.label}
      aria-disabled={!props.isOn}
      onClick={() => props.isOn && void props.go()}
    >
      {props.sign}
    </Button>
  );
}

interface PagerProps<Row> {
  readonly pager: Pager<Row>;
  /** What the rows are, in the plural. */
  readonly noun: string;
  readonly children?: ComponentChildren;
}

/** `children` stand before the buttons. */
export function PagerBar<Row>({ pager, noun, children }: PagerProps<Row>) {
  const { rows, next, status, isStale, hasPrevious, number, progress } = pager.state;
  const isOnly = !hasPrevious && next === undefined;
  const parts = [
    !isOnly && number !== undefined && `Page ${countText(number)}`,
    `${countText(rows.length)} shown`,
    !isOnly && progress !== undefined && `${percentText(progress)} scanned`,
  ];
  const isBusy = status === "loading";
  return (
    <nav class="keys-pager" aria-label={`Pages of ${noun}`} aria-busy={isBusy}>
      <span class="muted" role="status">
        {isStale && rows.length === 0 ? "" : parts.filter(Boolean).join(" · ")}
      </span>
      {children}
      <span class="keys-steps">
        <StepButton label="First page" sign="«" isOn={hasPrevious} go={() => pager.first()} />
        <StepButton label="Previous page" sign="‹" isOn={hasPrevious} go={() => pager.previous()} />
        <StepButton
          label="Next page"
          sign="›"
          isOn={next !== undefined && !isBusy && !isStale}
          go={() => pager.next()}
        />
      </span>
    </nav>
  );
}

/** A search that takes a while, a failure, or `children` if there are no rows. */
export function PagerStatus<Row>({ pager, noun, children }: PagerProps<Row>) {
  const { rows, status, isStale, error, progress } = pager.state;
  if (status === "failed")
    return (
      <Notice tone="bad">
        <p>{error}</p>
        <Button class="small keys-again" onClick={() => void pager.resume()}>
          Try again
        </Button>
      </Notice>
    );
  const isStopped = status === "stopped";
  if (isStopped || (status === "loading" && !isStale))
    return (
      <div class="keys-progress">
        <progress value={progress ?? 0} aria-label={`Search of ${noun}`} />
        <span class="muted nowrap">
          {isStopped ? "Stopped at" : "Searching,"} {percentText(progress)}
        </span>
        <Button class="small" onClick={() => (isStopped ? void pager.resume() : pager.stop())}>
          {isStopped ? "Continue" : "Stop"}
        </Button>
      </div>
    );
  if (rows.length > 0) return null;
  if (status === "loading") return <Empty>Loading…</Empty>;
  return <Empty>{pager.state.hasPrevious ? `There are no more ${noun}.` : children}</Empty>;
}
