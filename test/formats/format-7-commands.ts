/** The commands that made format-7.tar.gz. */
const TEXTS = Array.from({ length: 60 }, (_, n) => `Häuser ${n} `.repeat(200));
export const ENTRY_IDS = Array.from({ length: 600 }, (_, n) => `${n + 1}-0`);

const note = (n: number) => ["HSET", `note:${n}`, "text", TEXTS[n]!, "n", `${n}`];
const NOTES = [...TEXTS.keys()].map(note);
const ENTRIES = ENTRY_IDS.map((id) => ["XADD", "stream", id, "id", id]);

const IN_TABLES = [
  "FT.CREATE notes PREFIX 1 note: LANGUAGE german FILTER @n>=10 SCHEMA text TEXT n NUMERIC".split(
    " ",
  ),
  ...NOTES.slice(0, 50),
  ...ENTRIES.slice(0, 500),
];

const IN_LOG = [...NOTES.slice(50), ...ENTRIES.slice(500), ["FT.ALIASADD", "alias", "notes"]];

export const FORMAT_7_COMMANDS = [...IN_TABLES, ["COMPACT"], ...IN_LOG];
