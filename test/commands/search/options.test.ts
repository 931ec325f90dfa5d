/** The options of queries and indexes that libraries send, and LangChain.js itself. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { createRequire } from "node:module";
import { RedisVectorStore } from "@langchain/redis";
import { toBytes } from "../../../src/base/bytes/byte-text.ts";
import { until } from "../../support/dkv-cluster.ts";
import { ManagedDkv, runDkv } from "../../support/managed-dkv.ts";
import { nextValue, RawConnection } from "../../support/raw-connection.ts";

setDefaultTimeout(120_000);

let server: ManagedDkv;
let connection: RawConnection;

function ask(line: string) {
  connection.send(Buffer.from(`${line}\r\n`));
  return nextValue(connection);
}

async function prepare(...lines: string[]): Promise<void> {
  for (const line of lines) expect(`${await ask(line)}`).toMatch(/^(OK|\d)$/);
}

async function keysOf(query: string): Promise<string> {
  const reply = await ask(`FT.SEARCH ${query} NOCONTENT`);
  return Array.isArray(reply) ? reply.slice(1).sort().join() : `${reply}`;
}

beforeAll(async () => {
  server = await ManagedDkv.start(["--appendfsync", "no"]);
  connection = await RawConnection.open(server.port);
  await prepare(
    "FT.CREATE h PREFIX 1 h SCHEMA t TEXT u TEXT k TAG n NUMERIC g GEO",
    "HSET h1 t 'red the fox jumps' k A*b g 8,50",
    "HSET h2 t 'red old foxes often jump' k ab g 9,50",
    "HSET h3 t 'jumping fox red'",
    "HSET h4 t red u fox",
    "FT.CREATE j ON JSON PREFIX 1 j SCHEMA $.t[*] AS t TEXT",
    `JSON.SET j1 $ '{"t":["red","fox"]}'`,
    "FT.CREATE d PREFIX 1 d LANGUAGE German SCHEMA t TEXT",
    "HSET d1 t 'Alte HÄUSER walking'",
    "FT.CREATE e PREFIX 1 e SCHEMA text AS t TEXT k TAG",
    'HSET e1 text "(1 cats 2 3 4 5\\n 6 Dog, cat 7 8 9 10 dogs.)" k cat',
  );
});
afterAll(() => server.dispose());

test.each([
  ["h 'red fox' SLOP 0", "h1,h3,h4"],
  ["h 'red fox' SLOP 0 INORDER", "h1,h4"],
  ["h 'red fox' INORDER", "h1,h2,h4"],
  ["h 'red fox jump' SLOP 1", "h1,h3"],
  ["h '(red fox) jump' SLOP 1", "h1,h3"],
  ["h 'red fox jump' SLOP 2 INORDER", "h1,h2"],
  ["h '@t:red fox' SLOP 0", "h1,h3"],
  ["h 'red (old | fo*) ~none @k:{ab}' SLOP 0 DIALECT 2", "h2"],
  ["h '(red fox)=>{$slop: 1}' SLOP 0 INORDER", "h1,h2,h4"],
  ["j 'red fox' SLOP 98", ""],
  ["j 'red fox' SLOP 99", "j1"],
  ["h 'red the' NOSTOPWORDS", ""],
  [`h "w'J?mp?*'"`, "h1,h3"],
  [`h "@k:{w'$p'}" PARAMS 2 p a\\*?`, "h1"],
  ["h red GEOFILTER g 8 50.1 20 KM", "h1"],
  ["h red GEOFILTER n 8 50 20 km", "-Bad arguments for GEOFILTER: expected a GEO field"],
  [`h '@k:{ab|""}' DIALECT 2`, "h2"],
  [`h '@t:""' DIALECT 2`, ""],
  ["d hauses", "d1"],
  ["d walk", ""],
  ["d 'hauses alt' SLOP 0", "d1"],
  ["d walking LANGUAGE english", "d1"],
])("FT.SEARCH %s finds '%s'", async (query, keys) => {
  expect(await keysOf(query)).toBe(keys);
});

test.each([
  ["e 'cat -none' HIGHLIGHT", "(1 <b>cats</b> 2 3 4 5\n 6 Dog, <b>cat</b> 7 8 9 10 dogs.)"],
  ["e do* RETURN 3 t AS x SUMMARIZE LEN 5", "5 6 Dog, cat 7... 9 10 dogs.)... "],
  [
    "e 'dog cat' SUMMARIZE FRAGS 1 LEN 4 SEPARATOR | HIGHLIGHT FIELDS 1 t TAGS [ ]",
    "6 [Dog], [cat] 7|",
  ],
  ["e @k:{cat} SUMMARIZE FRAGS 1 LEN 3 HIGHLIGHT", "(1 cats 2"],
  ["d haus SUMMARIZE", "Alte HÄUSER ... "],
  ["d alte SUMMARIZE", "Alte HÄUSER... "],
  ["d walking SUMMARIZE", "Alte HÄUSER walking... "],
  ["e cat RETURN 1 k HIGHLIGHT", "cat"],
  ["j red RETURN 1 t HIGHLIGHT", "<b>red</b>"],
  ["d haus HIGHLIGHT", "Alte <b>HÄUSER</b> walking"],
])("FT.SEARCH %s shows %j", async (query, text) => {
  expect((await ask(`FT.SEARCH ${query}`)) as unknown[]).toHaveProperty([2, 1], toBytes(text));
});

test("HIGHLIGHT refuses whole JSON documents and unknown fields", async () => {
  expect(await ask("FT.SEARCH j red HIGHLIGHT")).toContain("name the fields in RETURN");
  expect(await ask("FT.SEARCH h red HIGHLIGHT FIELDS 1 x")).toContain("not in schema");
});

test("FT.EXPLAIN shows the terms of a query as a tree", async () => {
  const query = "h '@t:foxes -@k:{a|b*} (@n:[(1 inf] | %red%)' DIALECT 2";
  const text = `INTERSECT {
  @t:UNION {
    @t:fox
    @t:+fox(expanded)
  }
  NOT{
    TAG:@k {
      a
      PREFIX{b*}
    }
  }
  UNION {
    NUMERIC {1.000000 < @n <= inf}
    FUZZY{red}
  }
}
`;
  expect(await ask(`FT.EXPLAIN ${query}`)).toBe(text);
  expect(await ask(`FT.EXPLAINCLI ${query}`)).toEqual(text.split("\n"));
});

test("a document enters and leaves an index by its FILTER, and DD spares the others", async () => {
  await prepare(
    `FT.CREATE f PREFIX 1 f FILTER '@n<@most && @state=="on" && @__key!="f3"' SCHEMA price AS n NUMERIC`,
    ...[1, 2, 3].map((n) => `HSET f${n} price 9 most 10 state on`),
    "HSET f4 price many",
  );
  expect(await keysOf("f *")).toBe("f1,f2");
  await prepare("FT.ALTER f SCHEMA ADD other AS state TAG", "HSET f1 state off", "HSET f2 most 11");
  expect(await keysOf("f *")).toBe("f2");
  expect(`${await ask("FT.INFO f")}`).toMatch(/filter,@n<@most.*hash_indexing_failures,0/);
  await prepare("HSET f1 state on", "FT.DROPINDEX f DD");
  expect([await ask("EXISTS f1 f2"), await ask("EXISTS f3 f4")]).toEqual([0, 2]);
});

test("FILTER does not see a field that has expired and is still stored", async () => {
  await prepare("FT.CREATE x PREFIX 1 x FILTER exists(@on) SCHEMA k TAG", "HSET x1 k a on 1");
  for (const line of ["MULTI", "HPEXPIRE x1 1 FIELDS 1 on", "CLIENT PAUSE 100000 WRITE", "EXEC"])
    await ask(line);
  await until("the field has expired", async () => (await ask("HLEN x1")) === 1);
  const found = await ask("FT.SEARCH x @k:{a}");
  await ask("CLIENT UNPAUSE");
  expect(found).toEqual([0]);
});

test("SCORE_FIELD multiplies the score, and SCORE stands for a value that is no number", async () => {
  await prepare(
    "FT.CREATE s ON JSON PREFIX 1 s FILTER !@hidden SCORE 0.5 SCORE_FIELD $.rank SCHEMA $.t AS t TEXT",
    ...["0.25", '"high"', "1", '1,"hidden":true'].map(
      (rank, at) => `JSON.SET s${at} $ '{"t":"x","rank":${rank}}'`,
    ),
  );
  const scores = async (query: string) =>
    `${await ask(`FT.SEARCH s ${query} WITHSCORES NOCONTENT`)}`;
  for (const query of ["*", "x SCORER DOCSCORE", "x SCORER BM25STD.NORM"])
    expect(await scores(query)).toBe("3,s2,1,s1,0.5,s0,0.25");
  await prepare("JSON.SET s0 $.rank 2");
  expect(await scores("* LIMIT 0 1")).toBe("3,s0,2");
  expect(`${await ask("FT.INFO s")}`).toContain("score_field,$.rank,attributes,identifier,$.t,");
});

test("each SCORER has its formula", async () => {
  await prepare("FT.CREATE r PREFIX 1 r SCHEMA t TEXT", "HSET r1 t 'x x y y y'", "HSET r2 t z");
  const standard = (Math.LN2 * 2 * 2.2) / (2 + 1.2 * (0.5 + 2.5 / 3));
  const expected = {
    TFIDF: 4 / 3,
    "TFIDF.DOCNORM": 4 / 5,
    BM25: 4 / (2 + 2 * Math.fround(1.2)),
    DISMAX: 2,
    "BM25STD.TANH": Math.tanh(standard / 4),
  };
  for (const [name, score] of Object.entries(expected)) {
    const reply = (await ask(`FT.SEARCH r x WITHSCORES SCORER ${name}`)) as string[];
    expect(Number(reply[2]), name).toBeCloseTo(score, 9);
  }
});

test("search-default-scorer stands for a missing SCORER, and TFIDF counts * as a word", async () => {
  await prepare(
    "FT.CREATE star PREFIX 1 * SCHEMA t TEXT WEIGHT 5",
    "HSET *1 t 'x x'",
    "HSET *2 t 'y z'",
  );
  const scores = async (option = "") =>
    `${await ask(`FT.SEARCH star * WITHSCORES NOCONTENT ${option}`)}`;
  await prepare("CONFIG SET search-default-scorer TFIDF");
  const replies = [await scores(), await scores("SCORER BM25STD")];
  await prepare("CONFIG SET search-default-scorer BM25STD");
  expect(replies).toEqual(["2,*2,0.2,*1,0.1", "2,*1,1,*2,1"]);
});

test("LangChain.js adds documents, and finds them by vector and filter", async () => {
  // Its own version of node-redis reads FT.INFO by position.
  const { createClient } = createRequire(import.meta.resolve("@langchain/redis"))("redis");
  const redisClient = await createClient({ url: `redis://127.0.0.1:${server.port}` }).connect();
  const embed = (text: string) => ["cat", "dog", " "].map((word) => text.split(word).length - 1);
  const store = new RedisVectorStore(
    { embedQuery: async (text) => embed(text), embedDocuments: async (texts) => texts.map(embed) },
    { redisClient, indexName: "pets", keyPrefix: "pet:" },
  );
  const documents = [
    { pageContent: "a cat", metadata: { home: "a flat in town" } },
    { pageContent: "a dog", metadata: { home: "farm" } },
  ];
  try {
    for (const document of documents) await store.addDocuments([document]);
    expect(await store.similaritySearch("my dog", 2)).toMatchObject(documents.toReversed());
    expect(await store.similaritySearch("my dog", 2, ["flat"])).toMatchObject([documents[0]!]);
  } finally {
    await redisClient.disconnect();
  }
});

test("dkv check accepts indexes with all these options", async () => {
  await server.terminate();
  expect(await runDkv(["check", server.directory])).toMatchObject({ exitCode: 0 });
});
