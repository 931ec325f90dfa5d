/**
 * Idempotent producers of Redis 8.6: XADD's IDMP and IDMPAUTO, XCFGSET and XIDMPRECORD. A name is written in the unit of its entry.
 */
import { countWork } from "../../base/progress.ts";
import { CommandError } from "../../base/reply-errors.ts";
import {
  AUTO_NAME_BYTES,
  NAMING_BYTES_MAX,
  type NamedEntry,
  NO_PRODUCERS,
  PRODUCER_NAMES_MAX,
  PRODUCER_SECONDS_MAX,
  type ProducerState,
} from "../../base/stream-producers.ts";
import { isWord } from "../../execution/arguments.ts";
import type { CommandContext, Handlers } from "../../execution/handler.ts";
import type { Request } from "../../resp/request.ts";
import { StreamId } from "../../store/types/streams/keys.ts";
import { StreamProducers } from "../../store/types/streams/producers.ts";
import {
  BAD_SYNTAX,
  idArgument,
  isOption,
  NO_SUCH_KEY,
  numberArgument,
  openStream,
} from "./stream-arguments.ts";
import { replyId } from "./stream-replies.ts";

type Naming = Omit<NamedEntry, "id">;

const TOO_LONG = new CommandError(
  `ERR a producer ID and an idempotent ID have at most ${NAMING_BYTES_MAX} bytes together: use shorter ones`,
);
const SETTINGS = [
  { option: "IDMP-DURATION", field: "seconds", max: PRODUCER_SECONDS_MAX, unit: "seconds" },
  { option: "IDMP-MAXSIZE", field: "namesMax", max: PRODUCER_NAMES_MAX, unit: "entries" },
] as const;

const bytesAt = ({ bytes, starts, ends }: Request, index: number): Buffer =>
  Buffer.from(bytes.buffer, bytes.byteOffset + starts[index]!, ends[index]! - starts[index]!);

function stateOf({ store, server }: CommandContext): ProducerState {
  return (
    store.stream.producers.state ?? {
      ...NO_PRODUCERS,
      seconds: server.config.get("stream-idmp-duration"),
      namesMax: server.config.get("stream-idmp-maxsize"),
    }
  );
}

const liveFrom = ({ store }: CommandContext, state: ProducerState): Buffer =>
  StreamProducers.liveFrom(state, store.pipeline.time.timestampAt(store.nowMs));

function checkNaming(bytes: number): void {
  if (bytes > NAMING_BYTES_MAX) throw TOO_LONG;
}

/** Returns the sum of the hashes of an entry's pairs, so their order does not count. It is stored, and must not change. */
function nameOfContent(request: Request, first: number): Buffer {
  const sum = Buffer.alloc(AUTO_NAME_BYTES);
  for (let index = first; index < request.count; index += 2) {
    countWork(1);
    const digest = new Bun.CryptoHasher("sha256")
      .update(`${request.byteLength(index)}:`)
      .update(bytesAt(request, index))
      .update(bytesAt(request, index + 1))
      .digest();
    for (let at = 0; at < AUTO_NAME_BYTES; at += 4)
      sum.writeInt32LE((sum.readInt32LE(at) + digest.readInt32LE(at)) | 0, at);
  }
  return sum;
}

/** Reads XADD's option at `optionAt` for the open stream. */
export function namingOf(context: CommandContext, optionAt: number, idAt: number): Naming {
  const { request } = context;
  const producer = bytesAt(request, optionAt + 1);
  const name = isWord(request, optionAt, "idmp")
    ? bytesAt(request, optionAt + 2)
    : nameOfContent(request, idAt + 1);
  checkNaming(producer.length + name.length);
  return { producer, name };
}

function findEntry(context: CommandContext, { producer, name }: Naming): Buffer | undefined {
  const id = context.store.stream.producers.find(producer, name);
  return id && id.compare(liveFrom(context, stateOf(context))) >= 0 ? id : undefined;
}

/** Returns true if an XADD with `*` repeats an entry, and has got its reply. A source leaves the `*` only in such a command. */
export function answerDuplicate(context: CommandContext, naming: Naming): boolean {
  const { store, client, reply, server } = context;
  const id = findEntry(context, naming);
  if (id === undefined) {
    if (client.isFeed) reply.nullBulk();
    return client.isFeed;
  }
  const state = stateOf(context);
  store.stream.producers.putState({ ...state, duplicates: state.duplicates + 1 });
  store.stream.save();
  server.keyObserver.ignoreWrites();
  replyId(reply, new StreamId(id));
  return true;
}

export function rememberEntry(context: CommandContext, naming: Naming, id: StreamId): void {
  const state = stateOf(context);
  const entry = { producer: naming.producer, name: naming.name, id: id.bytes };
  context.store.stream.producers.remember(entry, state, liveFrom(context, state));
}

/** The members of XINFO STREAM. Before Redis 8, only a stream with producers or settings shows them. */
export function producerFields(context: CommandContext): Record<string, number> {
  const { producers } = context.store.stream;
  if (!context.server.config.isRedis8 && producers.state === undefined) return {};
  const state = stateOf(context);
  const from = liveFrom(context, state);
  const [newest, all] = [producers.newestNames(from), producers.names(from)];
  return {
    "idmp-duration": state.seconds,
    "idmp-maxsize": state.namesMax,
    "pids-tracked": newest.to - newest.from,
    "iids-tracked": all.to - all.from,
    "iids-added": state.added,
    "iids-duplicates": state.duplicates,
  };
}

function readSettings(request: Request): Partial<ProducerState> {
  const settings: { seconds?: number; namesMax?: number } = {};
  if (request.count === 2) throw new CommandError("ERR At least one parameter must be specified");
  for (let index = 2; index < request.count; index += 2) {
    const setting = SETTINGS.find(({ option }) => isOption(request, index, option.toLowerCase()));
    if (setting === undefined) throw BAD_SYNTAX;
    const { option, field, max, unit } = setting;
    if (field in settings) throw new CommandError(`ERR ${option} specified multiple times`);
    const value = numberArgument(request, index + 1);
    if (value < 1 || value > max)
      throw new CommandError(`ERR ${option} must be between 1 and ${max} ${unit}`);
    settings[field] = value;
  }
  return settings;
}

function xcfgset(context: CommandContext): void {
  const stream = openStream(context, 1);
  if (!stream.exists) throw NO_SUCH_KEY;
  const state = { ...stateOf(context), ...readSettings(context.request) };
  // A rewritten AOF may state the defaults for every stream. They must not raise the format.
  const before = context.client.isFeed ? stateOf(context) : stream.producers.state;
  if (!Bun.deepEquals(state, before)) {
    stream.producers.tree.clear();
    stream.producers.putState(state);
    stream.save();
  }
  context.reply.ok();
}

function xidmprecord(context: CommandContext): void {
  const { request, client, reply } = context;
  request.materialize();
  const id = idArgument(request, 4, new StreamId());
  const naming = { producer: bytesAt(request, 2), name: bytesAt(request, 3) };
  if (naming.producer.length === 0) throw new CommandError("ERR producer ID must be non-empty");
  if (naming.name.length === 0) throw new CommandError("ERR idempotent ID must be non-empty");
  const stream = openStream(context, 1);
  const { entries } = stream;
  if (!stream.exists) throw NO_SUCH_KEY;
  // A rewritten AOF also has the names of deleted entries.
  if (!client.isFeed && !(entries.seek(id) && entries.id.compare(id) === 0))
    throw new CommandError("ERR No such message in stream");
  checkNaming(naming.producer.length + naming.name.length);
  const known = findEntry(context, naming);
  if (known?.equals(id.bytes) !== true) {
    if (known !== undefined && !client.isFeed)
      throw new CommandError("ERR IID already exists for this producer with a different stream ID");
    rememberEntry(context, naming, id);
    stream.save();
  }
  reply.ok();
}

export const STREAM_PRODUCER_HANDLERS: Handlers = { xcfgset, xidmprecord };
