/** Reads the arguments of BF.RESERVE and BF.INSERT, with Redis's errors. */
import {
  BloomOptions,
  BloomShape,
  EXPANSION_MAX,
  emptyLayer,
  FILTER_LIMITS,
} from "../../base/record/bloom-shape.ts";
import { isWord } from "../../execution/arguments.ts";
import type { CommandContext } from "../../execution/handler.ts";
import { doubleOf, integerOf, refuse, refuseArity } from "../shared/module-arguments.ts";

const RESERVE_WORDS_MAX = 7;

/** The settings of a new filter. */
export interface FilterSettings {
  readonly capacity: number;
  readonly errorRate: number;
  readonly expansion: number;
  readonly isScaling: boolean;
}

export function defaultSettings({ config }: CommandContext["server"]): FilterSettings {
  return {
    capacity: config.get("bf-initial-size"),
    errorRate: config.get("bf-error-rate"),
    expansion: config.get("bf-expansion-factor"),
    isScaling: true,
  };
}

const isRate = (rate: number): boolean => rate > 0 && rate < 1;
const isExpansion = (factor: number): boolean => factor >= 0 && factor <= EXPANSION_MAX;

export function shapeOf({ capacity, errorRate, expansion, isScaling }: FilterSettings): BloomShape {
  const scales = isScaling && expansion > 0;
  const options = scales ? BloomOptions.SCALING : BloomOptions.NONSCALING;
  const shape = BloomShape.create(options, expansion, 1);
  // The rates of all layers add up to the requested one.
  const layer = emptyLayer(capacity, scales ? errorRate / 2 : errorRate);
  if (!shape.canAdd(layer))
    refuse(
      `ERR could not create filter: ${FILTER_LIMITS}. Lower the capacity, or raise the error rate`,
    );
  shape.add(layer);
  return shape;
}

/** BF.RESERVE key rate capacity [EXPANSION factor] [NONSCALING]. Redis ignores other words. */
export function reserveArguments({ request, server }: CommandContext): FilterSettings {
  if (request.count > RESERVE_WORDS_MAX) refuseArity("bf.reserve");
  const errorRate = doubleOf(request, 2, "ERR bad error rate");
  if (!isRate(errorRate)) refuse("ERR (0 < error rate range < 1) ");
  const capacity = integerOf(request, 3, "ERR bad capacity");
  if (capacity <= 0) refuse("ERR (capacity should be larger than 0)");
  const places = Array.from({ length: request.count - 4 }, (_, index) => 4 + index);
  const isScaling = !places.some((at) => isWord(request, at, "nonscaling"));
  const option = places.find((at) => isWord(request, at, "expansion"));
  if (option === undefined) return { ...defaultSettings(server), capacity, errorRate, isScaling };
  if (option + 1 === request.count) refuse("ERR no expansion");
  const expansion = integerOf(request, option + 1, "ERR bad expansion");
  if (!isScaling && expansion !== 0) refuse("Nonscaling filters cannot expand");
  if (!isExpansion(expansion)) refuse("ERR bad expansion");
  return { capacity, errorRate, expansion, isScaling };
}

interface Insertion extends FilterSettings {
  readonly mayCreate: boolean;
  readonly firstItem: number;
}

/** BF.INSERT key [CAPACITY n] [ERROR rate] [EXPANSION factor] [NOCREATE] [NONSCALING] ITEMS item … */
export function insertArguments({ request, server }: CommandContext): Insertion {
  const given = { ...defaultSettings(server), mayCreate: true };
  let at = 2;
  const is = (word: string) => isWord(request, at, word);
  const next = () => (++at < request.count ? at : refuseArity("bf.insert"));
  for (; !is("items"); next()) {
    if (is("capacity")) given.capacity = integerOf(request, next(), "Bad capacity");
    else if (is("error")) given.errorRate = doubleOf(request, next(), "Bad error rate");
    else if (is("expansion")) given.expansion = integerOf(request, next(), "Bad expansion");
    else if (is("nocreate")) given.mayCreate = false;
    else if (is("nonscaling")) given.isScaling = false;
    else refuse("Unknown argument received");
  }
  const firstItem = next();
  if (!isRate(given.errorRate) || given.capacity < 1 || !isExpansion(given.expansion))
    refuse("Bad argument received");
  return { ...given, firstItem };
}
