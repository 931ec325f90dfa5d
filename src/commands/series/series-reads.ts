/** TS.GET, TS.RANGE and TS.REVRANGE. A long range is a job. */
import { isWord } from "../../execution/arguments.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";
import type { Job, Steps } from "../../store/jobs/job.ts";
import {
  RangeReader,
  type SampleOutlet,
  sizeOfRange,
} from "../../store/types/series/range-reader.ts";
import { jobSteps, keyAt, LongReply } from "../shared/long-replies.ts";
import { rulesAt } from "../shared/series-links.ts";
import { SeriesOptions } from "./read-options.ts";
import { seriesError, seriesForRead, wrongArity } from "./series-arguments.ts";
import { replyResults, replySample } from "./series-replies.ts";

/** A sample is slow to format, so a step ends after fewer bytes than usual. */
const STEP_BYTES = 32 * 1024;

class SampleReply extends LongReply implements SampleOutlet {
  override get isFull(): boolean {
    return this.writer.length >= STEP_BYTES;
  }

  add(time: number, value: number): void {
    replySample(this.writer, time, value);
    this.count++;
  }

  addSeveral(time: number, values: readonly number[]): void {
    replyResults(this.writer, time, values);
    this.count++;
  }
}

function get(context: CommandContext): void {
  const { request, reply } = context;
  if (request.count > 3) throw wrongArity("ts.get");
  const { last } = seriesForRead(context);
  if (request.count === 3 && !isWord(request, 2, "latest")) throw seriesError("wrong 3rd argument");
  const sample = (request.count === 3 ? rulesAt(context, 1).latest() : undefined) ?? last;
  if (sample === undefined) reply.array(0);
  else replySample(reply, sample.time, sample.value);
}

function* replyRange(context: CommandContext, isReversed: boolean): Steps {
  const series = seriesForRead(context);
  const options = new SeriesOptions(context.request, 4);
  const range = options.rangeAt(2, isReversed);
  const size = sizeOfRange(series, range);
  const source = options.wantsLatest ? series.root.source : undefined;
  const latest = options.wantsLatest ? rulesAt(context, 1).latest() : undefined;
  const key = keyAt(context, 1);
  const sources = source === undefined ? [key] : [key, Buffer.from(source, "latin1")];
  const { protocol } = context.reply;
  function* steps(job: Job): Steps<LongReply> {
    const samples = new SampleReply(job, protocol);
    const open = () => {
      job.select(key);
      return series.open();
    };
    yield* new RangeReader(range, samples).read(open, latest);
    return samples;
  }
  const long = yield* jobSteps(context, { sources, size, steps });
  context.reply.array(long.count);
  long.appendTo(context.reply);
}

export const SERIES_READ_HANDLERS: Handlers = {
  "ts.get": get,
  "ts.range": (context) => replyRange(context, false),
  "ts.revrange": (context) => replyRange(context, true),
};
