/** Rows for JSON, Bloom filters and search. */
import {
  ANY_COUNT,
  ANY_ITEMS,
  type CommandRow,
  CREATES,
  type DataSet,
  type DataSets,
  type DataSize,
  filler,
  memberAt,
  row,
  rows,
  spaced,
  times,
} from "../row.ts";

const BLOOM_BUDGET = { microsMax: 4 };

function json({ bytes, keys }: DataSize): DataSet {
  const items = times(Math.floor(bytes / 51), (id) => ({ id, text: filler(30, id) }));
  const text = JSON.stringify({ name: "first", count: 3, isOpen: true, tags: [1, 2, 3], items });
  const resets = (path: string, value: string) => ({
    after: [`JSON.SET <key> ${path} ${value}`],
    requestsMax: keys,
  });
  const tags = resets("$.tags", "[1,2,3]");
  return {
    title: `JSON of ${text.length} B`,
    each: [`JSON.SET <key> $ ${text}`],
    invariant: "JSON.GET <key>",
    rows: [
      ...rows("JSON.GET, JSON.RESP, JSON.OBJKEYS, JSON.OBJLEN, JSON.DEBUG MEMORY", "<key>"),
      row("JSON.GET <key> .items[-1].text", { variant: "of a path" }),
      row("JSON.MGET <key> <next> .name"),
      ...rows("JSON.TYPE, JSON.STRLEN", "<key> $.name"),
      row("JSON.ARRLEN <key> $.items"),
      row("JSON.ARRINDEX <key> $.tags 3"),
      row(`JSON.SET <new> $ ${text}`, CREATES),
      ...rows("JSON.SET, JSON.MSET, JSON.MERGE", "<key> $.count <n>", {
        after: ["JSON.SET <key> $.count 3"],
        variant: "of a path",
      }),
      ...rows(
        "JSON.NUMINCRBY, JSON.NUMMULTBY, JSON.NUMPOWBY",
        "<key> .count 2",
        resets("$.count", "3"),
      ),
      row('JSON.STRAPPEND <key> $.name "more"', resets("$.name", '"first"')),
      row("JSON.TOGGLE <key> .isOpen", resets("$.isOpen", "true")),
      row("JSON.ARRAPPEND <key> $.tags 4", tags),
      ...rows("JSON.ARRINSERT, JSON.ARRTRIM", "<key> $.tags 1 2", tags),
      ...rows("JSON.ARRPOP, JSON.CLEAR", "<key> $.tags", tags),
      ...rows("JSON.DEL, JSON.FORGET", "<key> $.tags[0]", tags),
    ],
  };
}

function bloom({ name, elements, several }: DataSize): DataSet {
  const budget = name === "small" ? BLOOM_BUDGET : {};
  const reserve = (key: string) => `BF.RESERVE ${key} 0.01 ${elements * 10}`;
  // Items cannot be removed, so they go into a filter that lasts for one pass.
  const fresh = { before: ["COPY <key> <result>"], after: ["DEL <result>"] };
  const some = { variant: `of ${several}` };
  const items = spaced(several, (at) => `<n>:${at}`);
  return {
    title: `filter for ${elements * 10}`,
    each: [reserve("<key>"), `BF.MADD <key> ${spaced(elements, memberAt)}`],
    invariant: "BF.CARD <key>",
    rows: [
      ...rows("BF.CARD, BF.INFO", "<key>"),
      row("BF.EXISTS <key> <member>", budget),
      row(`BF.MEXISTS <key> ${spaced(several, memberAt)}`, some),
      row("BF.ADD <result> <n>", { ...fresh, ...ANY_COUNT, ...budget }),
      ...rows("BF.MADD <result>, BF.INSERT <result> ITEMS", items, {
        ...fresh,
        ...some,
        ...ANY_ITEMS,
      }),
      row(reserve("<new>"), CREATES),
      row("BF.SCANDUMP <key> 1"),
      row("BF.LOADCHUNK <new> 1 <reply>", {
        ...CREATES,
        variant: "of the header",
        before: ["BF.SCANDUMP <key> 0"],
      }),
    ],
  };
}

/** Additions go into a copy that lasts for one pass. */
const IN_COPY = { before: ["COPY <key> <result>"], after: ["DEL <result>"] };
const SKETCH_BUDGET = { microsMax: 15 };

/** The usual case: many additions to one sketch. The rows of the other sets meet a new copy in each pass. */
function lastingSketches({ name }: DataSize): DataSet | undefined {
  if (name !== "middle") return undefined;
  const options = { ...SKETCH_BUDGET, variant: "to one key" };
  return {
    title: "one lasting sketch",
    once: [
      "CF.RESERVE cf 1000000 EXPANSION 4",
      "CMS.INITBYDIM cms 2000 5",
      "TOPK.RESERVE topk 10 2000 5 0.9",
      "TDIGEST.CREATE digest",
    ],
    rows: [
      row("CF.ADD cf <n>", options),
      row("CMS.INCRBY cms <n> 1", options),
      row("TOPK.ADD topk <n>", { ...options, ...ANY_ITEMS }),
      row("TDIGEST.ADD digest <n>", options),
    ],
  };
}

function cuckoo({ elements, several }: DataSize): DataSet {
  const reserve = (key: string) => `CF.RESERVE ${key} ${elements * 100} BUCKETSIZE 4 EXPANSION 4`;
  return {
    title: `filter for ${elements * 100}`,
    each: [reserve("<key>"), `CF.INSERT <key> ITEMS ${spaced(elements, memberAt)}`],
    invariant: "CF.DEBUG <key>",
    rows: [
      ...rows("CF.INFO, CF.DEBUG, CF.COMPACT", "<key>"),
      ...rows("CF.EXISTS, CF.COUNT", "<key> <member>", ANY_COUNT),
      row(`CF.MEXISTS <key> ${spaced(several, memberAt)}`),
      ...rows("CF.ADD, CF.ADDNX", "<result> <n>", { ...IN_COPY, ...ANY_COUNT }),
      ...rows("CF.INSERT, CF.INSERTNX", "<result> ITEMS <n>", { ...IN_COPY, ...ANY_ITEMS }),
      row("CF.DEL <result> <member>", { ...IN_COPY, ...ANY_COUNT }),
      row(reserve("<new>"), CREATES),
      row("CF.SCANDUMP <key> 0"),
      row("CF.LOADCHUNK <new> 1 <reply>", { ...CREATES, before: ["CF.SCANDUMP <key> 0"] }),
      row("CF._LOAD <result> MBbloomCF 0 <n>", IN_COPY),
    ],
  };
}

function countMin({ elements }: DataSize): DataSet {
  return {
    title: `sketch of ${2 * elements} × 5`,
    each: [
      `CMS.INITBYDIM <key> ${2 * elements} 5`,
      `CMS.INCRBY <key> ${spaced(elements, (at) => `${memberAt(at)} 1`)}`,
    ],
    invariant: "CMS.INFO <key>",
    rows: [
      row("CMS.INFO <key>"),
      row("CMS.QUERY <key> <member>", ANY_ITEMS),
      row("CMS.INCRBY <result> <n> 1", { ...IN_COPY, ...ANY_ITEMS }),
      row("CMS.MERGE <result> 1 <result>", IN_COPY),
      row("CMS.INITBYDIM <new> 2000 5", CREATES),
      row("CMS.INITBYPROB <new> 0.001 0.01", CREATES),
    ],
  };
}

function topK({ elements }: DataSize): DataSet {
  const adds = { ...IN_COPY, ...ANY_ITEMS };
  return {
    title: `top 10 of ${elements}`,
    each: [
      `TOPK.RESERVE <key> 10 ${2 * elements} 5 1`,
      `TOPK.ADD <key> ${spaced(elements, memberAt)}`,
    ],
    invariant: "TOPK.LIST <key> WITHCOUNT",
    rows: [
      ...rows("TOPK.INFO, TOPK.LIST", "<key>"),
      ...rows("TOPK.QUERY, TOPK.COUNT", "<key> <member>", ANY_ITEMS),
      row("TOPK.ADD <result> <member>", adds),
      row("TOPK.INCRBY <result> <member> 3", adds),
      row("TOPK.RESERVE <new> 10", CREATES),
    ],
  };
}

function digest({ elements }: DataSize): DataSet {
  return {
    title: `digest of ${elements}`,
    each: [
      "TDIGEST.CREATE <key>",
      `TDIGEST.ADD <key> ${spaced(elements, (at) => `${Math.sin(at)}`)}`,
    ],
    invariant: "TDIGEST.RANK <key> inf",
    rows: [
      ...rows("TDIGEST.INFO, TDIGEST.MIN, TDIGEST.MAX", "<key>"),
      ...rows("TDIGEST.QUANTILE, TDIGEST.CDF, TDIGEST.RANK, TDIGEST.REVRANK", "<key> 0.5"),
      ...rows("TDIGEST.BYRANK, TDIGEST.BYREVRANK", "<key> 3"),
      row("TDIGEST.TRIMMED_MEAN <key> 0.1 0.9"),
      row("TDIGEST.ADD <result> <n>", { ...IN_COPY }),
      row("TDIGEST.RESET <result>", IN_COPY),
      row("TDIGEST.MERGE <new> 2 <key> <key>", CREATES),
      row("TDIGEST.CREATE <new>", CREATES),
    ],
  };
}

function vectorSets({ name, elements, several }: DataSize): DataSet | undefined {
  // The benchmark vector-sets has a large set.
  if (name !== "small") return undefined;
  const add = `VADD <key> FP32 ${vector(0)} <new>`;
  return {
    title: `vector set of ${elements}`,
    each: times(elements, (at) => `VADD <key> FP32 ${vector(at)} ${memberAt(at)} SETATTR {}`),
    invariant: "VCARD <key>",
    rows: [
      ...rows("VCARD, VDIM, VINFO, VRANDMEMBER", "<key>"),
      ...rows("VEMB, VGETATTR, VISMEMBER", "<key> <member>"),
      row("VLINKS <key> <member>", ANY_ITEMS),
      row(`VRANGE <key> - + ${several}`),
      row("VSIM <key> ELE <member>"),
      row("VSETATTR <key> <member> <n>"),
      row(add, { after: ["VREM <key> <new>"] }),
      row("VREM <key> <new>", { before: [add] }),
    ],
  };
}

function largeFilters({ name, elements }: DataSize): DataSet | undefined {
  if (name !== "middle") return undefined;
  const filters = [
    { key: "1MB", capacity: 725_000, budget: BLOOM_BUDGET },
    { key: "14MB", capacity: 10_000_000, budget: {} },
  ];
  return {
    title: "one large filter",
    once: filters.flatMap(({ key, capacity }) => [
      `BF.RESERVE ${key} 0.01 ${capacity}`,
      `BF.MADD ${key} ${spaced(elements, memberAt)}`,
    ]),
    rows: filters.flatMap(({ key, budget }) => [
      row(`BF.ADD ${key} <n>`, { ...ANY_COUNT, ...budget, variant: `in ${key}` }),
      row(`BF.EXISTS ${key} <n>`, { ...ANY_COUNT, ...budget, variant: `absent in ${key}` }),
      row(`BF.EXISTS ${key} <member>`, { ...budget, variant: `present in ${key}` }),
    ]),
  };
}

/** Returns 16 floats between 0.5 and 1 whose bytes are all printable. */
const vector = (seed: number) => filler(48, seed).replace(/.../g, "$&?");

function catalogRows(): CommandRow[] {
  const definition = "<new> PREFIX 1 <new>: SKIPINITIALSCAN SCHEMA name TEXT";
  const created = { before: [`FT.CREATE ${definition}`], requestsMax: 8 };
  const dropped = { after: ["FT.DROPINDEX <new>"], requestsMax: 8 };
  return [
    ...rows("FT.CREATE, FT._CREATEIFNX", definition, dropped),
    ...rows("FT.DROPINDEX, FT._DROPINDEXIFX", "<new>", created),
    ...rows("FT.ALTER, FT._ALTERIFNX", "<new> SCHEMA ADD kind TAG", { ...created, ...dropped }),
    ...rows("FT.ALIASADD, FT._ALIASADDIFNX, FT.ALIASUPDATE", "<new> shop", {
      after: ["FT.ALIASDEL <new>"],
      requestsMax: 8,
    }),
    ...rows("FT.ALIASDEL, FT._ALIASDELIFX", "<new>", {
      before: ["FT.ALIASADD <new> shop"],
      requestsMax: 8,
    }),
  ];
}

function search({ elements }: DataSize): DataSet {
  const item = (at: number) =>
    `HSET item:${at} name 'boots model${at % 10}' kind kind${at % 5} price ${at} v ${vector(at)}`;
  const near = `PARAMS 2 q ${vector(-1)}`;
  return {
    title: `index of ${elements}`,
    once: [
      "FT.CREATE shop PREFIX 1 item: SKIPINITIALSCAN SCHEMA name TEXT kind TAG price NUMERIC v VECTOR FLAT 6 TYPE FLOAT32 DIM 16 DISTANCE_METRIC L2",
      "FT.ALIASADD store shop",
      times(elements, item).join(" ; "),
    ],
    invariant: "FT._LIST",
    rows: [
      row("FT._LIST"),
      ...rows("FT.INFO, FT.ALIASLIST", "shop"),
      ...rows("FT.SEARCH, FT.EXPLAIN, FT.EXPLAINCLI", "shop 'model9 @price:[<at> +inf]'"),
      row(`FT.SEARCH shop '*=>[KNN 5 @v $q]' ${near} DIALECT 2`, { variant: "KNN" }),
      row(`FT.HYBRID shop SEARCH model9 VSIM @v $q ${near}`),
      row("FT.AGGREGATE shop * GROUPBY 1 @kind REDUCE AVG 1 @price"),
      row("FT.CURSOR READ shop <reply> COUNT 1000", {
        before: ["FT.AGGREGATE shop @kind:{kind1} LOAD 1 @price WITHCURSOR COUNT 1"],
        requestsMax: 64,
      }),
      row("FT.TAGVALS shop kind"),
      row("HSET item:<at> price <n>", { ...ANY_COUNT, after: ["HSET item:<at> price <at>"] }),
      ...catalogRows(),
    ],
  };
}

export const MODULE_SETS: DataSets = {
  json,
  bloom,
  cuckoo,
  "lasting-sketches": lastingSketches,
  "count-min": countMin,
  "top-k": topK,
  "t-digest": digest,
  "large-filters": largeFilters,
  "vector-sets": vectorSets,
  search,
};
