/** `node scripts/run-campaign.mjs <program> [arguments]`: installs what tests need, and runs a campaign such as `npm run chaos`. */
import { findBun, installNeeds, installPackages, replaceBy } from "./toolchain.mjs";

installPackages({ dev: true });
installNeeds("test");
// The nodes inherit it: an unexpected error in a command ends its node, and the campaign sees that.
process.env.DKV_INVARIANTS ??= "1";
replaceBy(findBun(), process.argv.slice(2));
