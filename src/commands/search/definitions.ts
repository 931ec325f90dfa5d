/** The commands that change the catalog: FT.CREATE, FT.ALTER, FT.DROPINDEX, and those of aliases. */

import { CommandError, Refusal } from "../../base/reply-errors.ts";
import { READ, WRITE } from "../../execution/access/rules.ts";
import type { CommandContext, Handler, Handlers } from "../../execution/handler.ts";
import {
  type CatalogEntry,
  checkCatalog,
  findDefinition,
  type IndexCatalog,
  type IndexDefinition,
  isDeletion,
  newestEntries,
} from "../../search/index/catalog.ts";
import { indexesOf } from "../../search/index/indexes.ts";
import { argumentsOf, SearchArguments } from "../../search/plans/search-arguments.ts";
import type { Store } from "../../store/store.ts";
import { SUSPENDED } from "../../store/units/interrupt.ts";
import { isNested } from "../shared/query-run.ts";
import { isAnsweredHere } from "../shared/set-questions.ts";
import { requireRights } from "./index-rights.ts";
import { answersOf, catalogOf, type SetChange } from "./replica-sets.ts";
import { DuplicateField, parseDefinition, parseExtension } from "./schema.ts";

const NAME_BYTES_MAX = 256;
const UNIT_DOCUMENTS = 64;

export const UNKNOWN_INDEX = new CommandError("Unknown index name");
const NOTHING_TO_DROP = new CommandError("Unknown Index name");
const INDEX_EXISTS = new CommandError("Index already exists");
const ALIAS_EXISTS = new CommandError("Alias already exists");
const NO_ALIAS = new CommandError("Alias does not exist");
const SLOTS_MOVE = new Refusal("TRYAGAIN slots are moving: wait until CLUSTER MOVES is empty");

interface CatalogRequest {
  readonly context: CommandContext;
  /** The entries that the arguments name, with their indexes and aliases. */
  readonly catalog: IndexCatalog;
  /** Above all stamps of the catalog. */
  readonly stamp: number;
  /** The first argument, and the others. */
  readonly name: string;
  readonly words: readonly string[];
}

type CatalogChange = (request: CatalogRequest) => Omit<CatalogEntry, "stamp">[];

function indexNamed(
  { context, catalog }: CatalogRequest,
  name: string,
  error = UNKNOWN_INDEX,
): IndexDefinition {
  const definition = findDefinition(catalog, name);
  if (definition === undefined) throw error;
  requireRights(context, definition);
  return definition;
}

const create: CatalogChange = ({ context, catalog, stamp, name, words }) => {
  if (context.store.database !== 0) throw new CommandError("Cannot create index on db != 0");
  if (findDefinition(catalog, name) !== undefined) throw INDEX_EXISTS;
  const definition = parseDefinition(name, stamp, words);
  requireRights(context, definition);
  return [{ name, definition }];
};

const alter: CatalogChange = (request) => {
  const definition = parseExtension(indexNamed(request, request.name), request.words);
  return [{ name: definition.name, definition }];
};

const drop: CatalogChange = (request) => {
  const { context, catalog } = request;
  const definition = indexNamed(request, request.name, NOTHING_TO_DROP);
  const words = new SearchArguments(request.words.filter((word) => word !== ""));
  // Redis passes every drop on with _FORCEKEEPDOCS, and the deletions by themselves.
  const deletesDocuments = !words.take("_FORCEKEEPDOCS") && words.take("DD");
  if (words.hasMore) throw words.unknown();
  if (deletesDocuments) {
    requireRights(context, definition, READ | WRITE);
    if (isAnsweredHere(context)) deleteDocuments(context, definition.name);
    else answersOf(context, { emptiedIndex: definition.name });
  }
  const aliases = catalog.filter(({ target }) => target === definition.name);
  return [definition, ...aliases].map(({ name }) => ({ name }));
};

const updateAlias: CatalogChange = (request) => {
  const { context, catalog, name, words } = request;
  const before = findDefinition(catalog, name);
  if (before?.name === name) throw INDEX_EXISTS;
  if (before !== undefined) requireRights(context, before);
  return [{ name, target: indexNamed(request, words[0]!).name }];
};

const addAlias: CatalogChange = (request) => {
  if (findDefinition(request.catalog, request.name) !== undefined) throw ALIAS_EXISTS;
  return updateAlias(request);
};

const deleteAlias: CatalogChange = (request) => {
  const { name } = request;
  if (indexNamed(request, name, NO_ALIAS).name === name) throw NO_ALIAS;
  return [{ name }];
};

/** Deletes the keys of some documents from the number `first` on. Returns false if there are no such numbers. */
function deleteSome(store: Store, name: string, first: number): boolean {
  const index = indexesOf(store).named(name);
  if (index === undefined || first >= index.open().root.numbersGiven) return false;
  if (store.slots.moves.areSomeMoving) throw SLOTS_MOVE;
  for (let document = first; document < first + UNIT_DOCUMENTS; document++) {
    const head = index.open().headOf(document);
    if (head === undefined || index.isDead(document)) continue;
    // FILTER has not been applied to an unread document yet.
    if (head.digest === "" && !index.openFiltered(head.key)) continue;
    if (index.reader.find(head.key, index.definition.isJson) && store.remove())
      store.announce("del");
  }
  return true;
}

/** Takes several units, unless the command shares its unit with others. */
function deleteDocuments(context: CommandContext, name: string): void {
  const { store } = context;
  let first = 0;
  if (isNested(context)) {
    while (deleteSome(store, name, first)) first += UNIT_DOCUMENTS;
    return;
  }
  const deleteInTurns = async (): Promise<void> => {
    for (let hasMore = true; hasMore; first += UNIT_DOCUMENTS) {
      await store.housekeeping.logRoom();
      await store.runUnit(() => {
        if (store.replica !== undefined) throw SUSPENDED;
        hasMore = deleteSome(store, name, first);
      });
    }
  };
  store.prepare(deleteInTurns, "documents");
}

/** Makes the change that another node has sent. */
export function changeSet(context: CommandContext, change: SetChange): void {
  if ("entries" in change) indexesOf(context.store).merge(change.entries);
  else deleteDocuments(context, change.emptiedIndex);
}

function saysDone(error: unknown): boolean {
  const errors: unknown[] = [INDEX_EXISTS, NOTHING_TO_DROP, ALIAS_EXISTS, NO_ALIAS];
  return errors.includes(error) || error instanceof DuplicateField;
}

function entriesOf(change: CatalogChange, request: CatalogRequest): IndexCatalog {
  const { context, catalog, stamp } = request;
  try {
    return change(request).map((entry) => ({ ...entry, stamp }));
  } catch (error) {
    // After a change of the node's role the command runs again, and finds its own work. Other sets may still lack that.
    if (context.client.work.isInDoubt && saysDone(error)) return catalog;
    throw error;
  }
}

function changing(change: CatalogChange): Handler {
  return (context) => {
    const { store, client, request, reply } = context;
    const [name = "", ...words] = argumentsOf(request);
    if (name.length > NAME_BYTES_MAX)
      throw new CommandError(
        `ERR the name of an index or an alias has at most ${NAME_BYTES_MAX} bytes`,
      );
    // The second argument of FT.ALIASADD is a name, too.
    const names = client.work.isInDoubt ? undefined : [name, ...words.slice(0, 1)];
    const { entries: catalog, rest, stamp: highest } = catalogOf(context, names);
    // The stamp after an entry's own is that of its deletion by FLUSHALL.
    const stamp = Math.max(highest + 2, Math.floor(store.nowMs));
    const entries = entriesOf(change, { context, catalog, stamp, name, words });
    if (!entries.every(isDeletion)) checkCatalog(newestEntries([...catalog, ...entries]), rest);
    if (isAnsweredHere(context)) indexesOf(store).merge(entries);
    else {
      client.work.isInDoubt = true;
      answersOf(context, { entries });
    }
    reply.ok();
  };
}

/** Redis sends its replicas forms of the commands that succeed if their work is done already. */
function unlessDone(change: CatalogChange): Handler {
  return changing((request) => {
    try {
      return change(request);
    } catch (error) {
      if (saysDone(error)) return [];
      throw error;
    }
  });
}

export const DEFINITION_HANDLERS: Handlers = {
  "ft.create": changing(create),
  "ft.alter": changing(alter),
  "ft.dropindex": changing(drop),
  "ft.aliasadd": changing(addAlias),
  "ft.aliasupdate": changing(updateAlias),
  "ft.aliasdel": changing(deleteAlias),
  "ft._createifnx": unlessDone(create),
  "ft._alterifnx": unlessDone(alter),
  "ft._dropindexifx": unlessDone(drop),
  "ft._aliasaddifnx": unlessDone(addAlias),
  "ft._aliasdelifx": unlessDone(deleteAlias),
};
