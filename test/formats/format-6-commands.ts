/** The commands that made format-6.tar.gz. Those of IN_TABLES were flushed before those of IN_LOG were sent. */
export const vectorOf = (n: number): Buffer => Buffer.from(new Float32Array([n, 1, 0, 0]).buffer);

function item(n: number): (string | Buffer)[] {
  const title = `${n % 10 === 0 ? "running shoes" : "desk lamp"} model${n}`;
  return [
    "HSET",
    `item:${n}`,
    "title",
    title,
    "color",
    n % 2 === 0 ? "red" : "blue",
    "price",
    `${n}`,
    "flat",
    vectorOf(n),
    "near",
    vectorOf(n),
  ];
}

const VECTOR = "6 TYPE FLOAT32 DIM 4 DISTANCE_METRIC L2";

export const IN_TABLES = [
  `FT.CREATE items PREFIX 1 item: SCHEMA title TEXT color TAG price NUMERIC SORTABLE flat VECTOR FLAT ${VECTOR} near VECTOR HNSW ${VECTOR}`.split(
    " ",
  ),
  "FT.CREATE docs ON JSON PREFIX 1 doc: SCHEMA $.n AS n NUMERIC $.tags[*] AS tags TAG".split(" "),
  ["JSON.SET", "doc:1", "$", '{"n":1,"tags":["a","b"]}'],
  ...Array.from({ length: 500 }, (_, n) => item(n)),
];

export const IN_LOG = [...Array.from({ length: 20 }, (_, n) => item(500 + n)), ["DEL", "item:10"]];
