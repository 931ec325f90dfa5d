/** `npm run test:clients [-- arguments]`: installs ZooKeeper, and runs test/clients/campaign/main.ts. */
import { findBun, installNeeds, installPackages, replaceBy } from "./toolchain.mjs";

installPackages({ dev: true });
installNeeds("test");
process.env.DKV_INVARIANTS ??= "1";
replaceBy(findBun(), ["test/clients/campaign/main.ts", ...process.argv.slice(2)]);
