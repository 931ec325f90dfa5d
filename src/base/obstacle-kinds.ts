/** The kinds of Redis's data that dkv cannot hold. Each stops an import, unless the operator names it (rdb/obstacles.ts). */

export const OBSTACLE_KINDS = [
  "modules",
  "arrays",
  "oversized",
  "databases",
  "libraries",
  "commands",
  "indexes",
] as const;
