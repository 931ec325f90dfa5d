/** The commands of Redis 7.0 that dkv lacks. Configurations rename them and rules name them, and they count when rights are described. */

const ADMIN = "admin slow dangerous";

/** The categories of each, by printed name. */
export const ABSENT_COMMANDS: Readonly<Record<string, string>> = {
  lolwut: "read fast",
  "module|load": ADMIN,
  "module|loadex": ADMIN,
  "module|unload": ADMIN,
  pfdebug: `write hyperloglog ${ADMIN}`,
  pfselftest: `hyperloglog ${ADMIN}`,
};
