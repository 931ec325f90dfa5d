/** Entry of all load benchmarks. Without arguments it runs the canonical comparison. */

import { Command } from "commander";
import { anySizeCommand } from "./any-size/any-size.ts";
import { largeDocumentCommand } from "./any-size/large-document.ts";
import { backupCommand } from "./backup/backup.ts";
import { clusterCommand } from "./cluster/cluster.ts";
import { forwardCommand } from "./cluster/forwarding.ts";
import { gatewayCommand } from "./cluster/gateway.ts";
import { lifecycleCommand } from "./cluster/lifecycle.ts";
import { setsCommand } from "./cluster/many-sets.ts";
import { moveRateCommand } from "./cluster/move-rate.ts";
import { ordinaryCommand } from "./cluster/ordinary.ts";
import { silenceCommand } from "./cluster/silence.ts";
import { bloomCommand, commandsCommand } from "./commands/commands.ts";
import { compareCommand } from "./compare/compare.ts";
import { consoleCommand } from "./console.ts";
import { cpuCommand } from "./cpu/cpu.ts";
import { coresCommand } from "./disk/cores.ts";
import { diskCommand } from "./disk/disk.ts";
import { fillCommand } from "./disk/fill.ts";
import { tablesCommand } from "./disk/tables.ts";
import { evictionCommand } from "./eviction.ts";
import { expiryCommand } from "./expiry.ts";
import { importCommand } from "./import.ts";
import { jsonCommand } from "./json.ts";
import { largeCommand } from "./large.ts";
import { latencyCommand } from "./latency/latency.ts";
import { memoryCommand } from "./memory/memory.ts";
import { noisyCommand } from "./noisy.ts";
import { programsCommand } from "./programs/programs.ts";
import { pubsubCommand } from "./pubsub/pubsub.ts";
import { scriptsCommand } from "./scripts/scripts.ts";
import { searchCommand } from "./search.ts";
import { sketchesCommand } from "./sketches.ts";
import { startCommand } from "./start.ts";
import { labelsCommand } from "./streams/labels.ts";
import { longStreamCommand } from "./streams/long-stream.ts";
import { seriesCommand } from "./streams/series.ts";
import { streamsCommand } from "./streams/streams.ts";
import { usersCommand } from "./users.ts";
import { vectorSetsCommand } from "./vectors/vector-sets.ts";
import { vectorsCommand } from "./vectors/vectors.ts";

/** In the order of `--help`. */
const COMMANDS = [
  compareCommand,
  commandsCommand,
  programsCommand,
  cpuCommand,
  latencyCommand,
  scriptsCommand,
  pubsubCommand,
  streamsCommand,
  longStreamCommand,
  seriesCommand,
  labelsCommand,
  bloomCommand,
  sketchesCommand,
  jsonCommand,
  largeDocumentCommand,
  searchCommand,
  vectorsCommand,
  vectorSetsCommand,
  noisyCommand,
  memoryCommand,
  anySizeCommand,
  expiryCommand,
  importCommand,
  backupCommand,
  usersCommand,
  evictionCommand,
  largeCommand,
  diskCommand,
  coresCommand,
  fillCommand,
  tablesCommand,
  clusterCommand,
  ordinaryCommand,
  lifecycleCommand,
  setsCommand,
  consoleCommand,
  forwardCommand,
  gatewayCommand,
  silenceCommand,
  moveRateCommand,
  startCommand,
];

const program = new Command("bench").description("load benchmarks of dkv");
for (const command of COMMANDS)
  program.addCommand(command, { isDefault: command === compareCommand });
await program.parseAsync();
