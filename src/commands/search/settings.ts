/** The directives of search (config/module-directives.ts): what queries take from them, and FT.CONFIG, which has their older names. */

import type { CommandContext } from "../../execution/handler.ts";
import type { QueryTuning } from "../../search/plans/query-tuning.ts";
import { argumentsOf, SearchArguments } from "../../search/plans/search-arguments.ts";

type Config = CommandContext["server"]["config"];

/** The default of search-max-aggregate-results, which also allows a greater LIMIT. */
const UNLIMITED_ROWS = 2 ** 31;
/** A timer with a longer delay would fire at once. */
const DELAY_MS_MAX = 2 ** 31 - 1;

export function tuningOf(config: Config): QueryTuning {
  const aggregateRowsMax = config.get("search-max-aggregate-results");
  return {
    timeoutMs: config.get("search-timeout"),
    affixBytesMin: config.get("search-min-prefix"),
    tanhFactor: config.get("search-bm25std-tanh-factor"),
    searchRowsMax: config.get("search-max-search-results"),
    aggregateRowsMax: aggregateRowsMax === UNLIMITED_ROWS ? undefined : aggregateRowsMax,
    cursorIdleMsMax: Math.min(DELAY_MS_MAX, config.get("search-cursor-max-idle")),
  };
}

/** Puts the defaults between a query and its own options, which override them. */
export function withDefaultOptions(words: readonly string[], config: Config): string[] {
  const scorer = config.get("search-default-scorer");
  const dialect = config.get("search-default-dialect");
  const defaults: string[] = [];
  if (scorer !== "bm25std") defaults.push("SCORER", scorer);
  if (dialect !== 1) defaults.push("DIALECT", String(dialect));
  return words.toSpliced(1, 0, ...defaults);
}

function getOptions({ server, reply }: CommandContext, wanted: string): void {
  const found = server.config.matchSearchOptions(wanted);
  if (reply.protocol === 3) reply.map(found.length);
  else reply.array(found.length);
  for (const [option, text] of found) {
    if (reply.protocol === 2) reply.array(2);
    reply.simple(option);
    reply.bulkString(text);
  }
}

function setOption(context: CommandContext, option: string, words: SearchArguments): void {
  const { server, client, reply } = context;
  const value = words.text();
  if (words.hasMore) throw words.unknown();
  const error = server.config.setSearchOption(option, value);
  // As for CONFIG SET: the other nodes take over the value.
  server.broker.holdReplyIfPlain(client);
  if (error === undefined) reply.ok();
  else reply.error(error);
}

/** FT.CONFIG GET option|*, FT.CONFIG SET option value */
export function configCommand(context: CommandContext): void {
  const words = new SearchArguments(argumentsOf(context.request), "FT.CONFIG");
  const isGet = words.oneOf(["GET", "SET"]) === "GET";
  const option = words.option();
  if (isGet) getOptions(context, option);
  else setOption(context, option, words);
}
