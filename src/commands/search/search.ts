/** The handlers of FT.*, with the two by which nodes ask each other (replica-sets.ts). */

import { CommandError } from "../../base/reply-errors.ts";
import { SYSTEM_USER } from "../../execution/access/user.ts";
import { shardedCluster } from "../../execution/cluster-context.ts";
import { inSteps } from "../../execution/command-steps.ts";
import type { CommandContext, Handler, Handlers } from "../../execution/handler.ts";
import { indexesOf } from "../../search/index/indexes.ts";
import type { Steps } from "../../store/jobs/job.ts";
import { SUSPENDED } from "../../store/units/interrupt.ts";
import { cursorCommand } from "./cursors.ts";
import { changeSet, DEFINITION_HANDLERS } from "./definitions.ts";
import { aliasList, arrivalsOf, figuresOf, info, list } from "./index-info.ts";
import { explain, explainInLines, query, rowsOfSet, tagValues } from "./queries.ts";
import { isNested } from "./query-run.ts";
import { catalogHere, encodeMessage, type SetQuestion } from "./replica-sets.ts";

const FOR_NODES = new CommandError("ERR only the nodes of a sharded cluster send this command");

/** A plain cluster forwards any command of a client, and a sharded one those of transactions. Neither may pass for a node's. */
function messageOf<Message>(context: CommandContext): Message {
  const { server, store, client, request } = context;
  const isOfNode = client.routing?.isPeer === true && client.user === SYSTEM_USER;
  if (!isOfNode || shardedCluster(server) === undefined || isNested(context)) throw FOR_NODES;
  if (store.replica !== undefined) throw SUSPENDED;
  return JSON.parse(request.latin1(1));
}

function* answerOf(context: CommandContext, question: SetQuestion): Steps<unknown> {
  const { store } = context;
  switch (question.ask) {
    case "catalog":
      return catalogHere(context, question.names);
    case "definition":
      return indexesOf(store).table.definitionOf(question.name);
    case "figures":
      return figuresOf(store, question.name);
    case "arrivals":
      return arrivalsOf(store, question.name);
    default:
      return yield* rowsOfSet(context, question);
  }
}

function* readForNode(context: CommandContext): Steps {
  context.reply.bulkBytes(encodeMessage(yield* answerOf(context, messageOf(context))));
}

function writeForNode(context: CommandContext): void {
  changeSet(context, messageOf(context));
  context.reply.bulkBytes(encodeMessage(undefined));
}

/** Search selects other databases. It also reads cached records, so its reply has to wait for all writes so far. */
function onIndexes(handler: Handler): Handler {
  return (context) => {
    const { store } = context;
    store.tagNewest();
    store.inDatabase(store.database, () => handler(context));
  };
}

const HANDLERS: Handlers = {
  ...DEFINITION_HANDLERS,
  "ft.search": inSteps((context) => query(context, "search")),
  "ft.aggregate": inSteps((context) => query(context, "aggregate")),
  "ft.tagvals": inSteps(tagValues),
  "ft.explain": explain,
  "ft.explaincli": explainInLines,
  "ft.info": info,
  "ft.aliaslist": aliasList,
  "ft._list": list,
  "ft._read": inSteps(readForNode),
  "ft._write": writeForNode,
};

export const SEARCH_HANDLERS: Handlers = {
  ...Object.fromEntries(
    Object.entries(HANDLERS).map(([name, handler]) => [name, onIndexes(handler)]),
  ),
  "ft.cursor": cursorCommand,
};
