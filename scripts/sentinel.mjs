/** `npm run test:sentinel [-- arguments]`: installs the clients and Redis, and runs test/server/sentinel/campaign/main.ts. */
import { findBun, installNeeds, installPackages, replaceBy } from "./toolchain.mjs";

installPackages({ dev: true });
installNeeds("test");
process.env.DKV_INVARIANTS ??= "1";
replaceBy(findBun(), ["test/server/sentinel/campaign/main.ts", ...process.argv.slice(2)]);
