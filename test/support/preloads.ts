/** The preloads that are part of the compiled program (compiled-main.ts), by file name. Any other preload runs dkv from its source. */
export const PRELOADS: Readonly<Record<string, () => Promise<unknown>>> = {
  "failing-store.ts": () => import("./failing-store.ts"),
  "faults.ts": () => import("../health/faults.ts"),
  "file-resolver.ts": () => import("./file-resolver.ts"),
  "held-moves.ts": () => import("../scale/held-moves.ts"),
  "later-release.ts": () => import("./later-release.ts"),
  "long-turn.ts": () => import("../cluster/node/long-turn.ts"),
  "passing-faults.ts": () => import("../disks/histories/passing-faults.ts"),
  "refused-finalize.ts": () => import("../formats/refused-finalize.ts"),
  "small-disk.ts": () => import("./small-disk.ts"),
  "rangeless-members.ts": () => import("./rangeless-members.ts"),
  "wide-moves.ts": () => import("../scale/wide-moves.ts"),
};
