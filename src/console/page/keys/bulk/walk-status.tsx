/** A KeyWalk in a component: its life, its progress and its sums. */
import { useLayoutEffect, useReducer } from "preact/hooks";
import { bytesText, countOf } from "../../ui/figures.ts";
import { Button, Notice } from "../../ui/parts.tsx";
import { percentText } from "../paging.tsx";
import type { KeyWalk } from "./key-walk.ts";
import type { PrefixTree } from "./prefix-tree.ts";

/** Runs the walk as long as the component gives it. */
export function useWalk(walk: KeyWalk | undefined): void {
  const [, render] = useReducer<number, void>((renders) => renders + 1, 0);
  useLayoutEffect(() => {
    if (walk === undefined) return undefined;
    walk.onChange = render;
    void walk.resume();
    return () => walk.stop();
  }, [walk]);
}

/** `1,200 keys · 3.4 MiB`. */
export function sumsText({ root, unmeasured }: PrefixTree): string {
  const keys = countOf(root.count, "key");
  return unmeasured === root.count ? keys : `${keys} · ${bytesText(root.storedBytes)}`;
}

/** `doing` is a word such as "Scanning". */
export function WalkStatus({ walk, doing }: { readonly walk: KeyWalk; readonly doing: string }) {
  const { status, progress, error, isBusy } = walk;
  if (status === "done") return null;
  return (
    <>
      {error !== undefined && <Notice tone="bad">{error}</Notice>}
      <div class="keys-progress">
        <progress value={progress} aria-label={doing} />
        <span class="muted nowrap">
          {isBusy ? `${doing},` : "Stopped at"} {percentText(progress)}
        </span>
        <Button
          class="small"
          aria-disabled={status === "stopping"}
          onClick={() => (isBusy ? walk.stop() : void walk.resume())}
        >
          {isBusy ? "Stop" : "Continue"}
        </Button>
      </div>
    </>
  );
}
