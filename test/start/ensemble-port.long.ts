/** The stand-in for ZooKeeper keeps the contract that the real one keeps. */
import { describe } from "bun:test";
import { EnsemblePort } from "../../scripts/start/ensemble-port.ts";
import { SystemClock } from "../../src/base/clock.ts";
import { MemoryEnsemble } from "../../src/cluster/coordination/memory-ensemble.ts";
import { describeContract } from "../cluster/coordination/coordinator-contract.ts";
import { harnessAt } from "../cluster/coordination/zookeeper-harness.ts";

describe("ZookeeperCoordinator at an EnsemblePort", () =>
  describeContract(async () => {
    const port = await EnsemblePort.open(new MemoryEnsemble(new SystemClock()));
    return harnessAt(port.port, () => port.close());
  }));
