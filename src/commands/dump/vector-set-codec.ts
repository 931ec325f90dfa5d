/** A vector set of any size from and to Redis's format (rdb/rdb-vector-set.ts), within a job. */
import { type SetEntry, VectorSetWriter } from "../../rdb/rdb-vector-set.ts";
import type { RdbWriter } from "../../rdb/rdb-writer.ts";
import { indexesOf } from "../../search/index/indexes.ts";
import { SetGraph } from "../../search/vector-sets/set-graph.ts";
import type { SetIndex } from "../../search/vector-sets/set-index.ts";
import { inUnit, type Job, type Outlet, type Steps } from "../../store/jobs/job.ts";
import { StagedParts } from "../../store/jobs/staged-parts.ts";
import type { Store } from "../../store/store.ts";

/** The work of linking one element, in elements. */
export const LINKING_WORK = 64;

export function* buildVectorSet(
  job: Job,
  store: Store,
  entries: Iterable<SetEntry>,
): Steps<{ save(expiry: number): void }> {
  const set = store.vectorSet;
  const staged = new StagedParts(job);
  yield* staged.flush();
  let root: Buffer | undefined;
  for (const { head, element } of entries)
    root = yield* inUnit(() => {
      job.selectTarget();
      if (root === undefined) set.create(head.shape, head.matrix, job.stagedVersion);
      else set.openStaged(root);
      indexesOf(store).vectorSets.ofOpenSet().put(set.numberOf(element.name), element);
      return set.saveStaged();
    });
  return { save: (expiry) => staged.publish(root!, expiry) };
}

interface SetOutput {
  readonly store: Store;
  readonly job: Job;
  readonly writer: RdbWriter;
  readonly outlet: Outlet;
}

export function* writeVectorSet(
  { store, job, writer, outlet }: SetOutput,
  key: Buffer,
  onElement: () => void,
): Steps {
  const open = (): SetIndex => {
    job.select(key);
    store.vectorSet.open();
    return indexesOf(store).vectorSets.ofOpenSet();
  };
  const outline = yield* inUnit(() => {
    const { set } = open();
    return {
      shape: set.shape,
      matrix: set.readMatrix(),
      count: set.count,
      hasAttributes: set.root.attributesCount > 0,
    };
  });
  const graph = new SetGraph(outline.count, job.parts.account.portionBytes);
  yield* graph.build(job, open);
  const output = new VectorSetWriter(writer, outline);
  for (const _ of output.head()) if (outlet.isFull) yield* outlet.flush();
  const visit = ({ set }: SetIndex, number: number): void => {
    output.element(number, set.element(number), graph.layersOf(number));
    onElement();
  };
  yield* job.each({ from: 0, to: outline.count, open, visit }, outlet);
  job.use(-graph.byteLength);
}
