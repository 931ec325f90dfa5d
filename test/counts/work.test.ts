/** Guards the hot paths by counts, since times vary. work.txt says what is counted. */
import { goldenTests } from "../support/golden.ts";

const { stdout, stderr, success } = Bun.spawnSync(
  [process.execPath, `${import.meta.dir}/main.ts`],
  {
    env: { ...process.env, DKV_INVARIANTS: "0" },
    timeout: 120_000,
  },
);
if (!success) throw new Error(`the work was not counted: ${stderr}`);
const results = JSON.parse(`${stdout}`);

goldenTests(
  `${import.meta.dir}/work.txt`,
  ({ command, words }) => results[[command, ...words].join(" ")],
);
