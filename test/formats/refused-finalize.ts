/** Makes a process the new release of way-back.long.ts, and lets it refuse FINALIZE, when it is preloaded. */
await import("../support/later-release.ts");

const { COMMAND_HANDLERS } = await import("../../src/commands/all.ts");
const refuse: (typeof COMMAND_HANDLERS)[string] = ({ reply }) =>
  reply.error("ERR not at this node");
Object.assign(COMMAND_HANDLERS, { finalize: refuse });

export {};
