/** A cluster client lists one writer after the other, while slots move from the second to the first. */
import { expect, test } from "bun:test";
import { slotOfName } from "../../../src/base/slots/slot.ts";
import { Stage } from "../once/stage.ts";
import type { ClientLink } from "./client-link.ts";
import type { ClusterServer } from "./cluster-server.ts";

const TIMEOUT_MS = 120_000;
const KEYS = Array.from({ length: 200 }, (_, at) => `order:${at}`);

class Listing {
  readonly stage = new Stage({
    seed: 1,
    mode: "sharded",
    adjust: (swarm) => ({ ...swarm, initialSets: 2 }),
  });

  constructor() {
    const writes = KEYS.map((key) => ["SET", key, "paid"]);
    this.stage.ask(this.stage.connect(this.stage.spare)[0]!, writes);
  }

  connect(server: ClusterServer): ClientLink {
    const [link] = this.stage.connect(server);
    this.stage.ask(link!, [["CLUSTER", "SLOTS"]]);
    return link!;
  }

  page(link: ClientLink, cursor: string): [string, string[]] {
    return this.stage.ask(link, [["SCAN", cursor, "COUNT", "7"]])[0]!.value as [string, string[]];
  }

  scan(link: ClientLink, from = "0"): string[] {
    const [next, keys] = this.page(link, from);
    return next === "0" ? keys : [...keys, ...this.scan(link, next)];
  }

  keys(link: ClientLink): string[] {
    return this.stage.ask(link, [["KEYS", "*"]])[0]!.value as string[];
  }

  move(keys: readonly string[], from: ClusterServer, to: ClusterServer): void {
    const slots = new Set(keys.map((key) => slotOfName(key, this.stage.swarm.slotHash)));
    const ranges = [...slots].sort((a, b) => a - b).map((slot) => ({ start: slot, end: slot }));
    void from.node.moveRequests.move(ranges, to.setId!, false);
    const haveLeft = () => [...slots].every((slot) => from.store.slots.moves.hasLeft(slot));
    this.stage.until(haveLeft, "the slots have left");
  }
}

test(
  "A node lists the keys of slots that have left its set, also after a failover and a restart",
  () => {
    const listing = new Listing();
    const { stage } = listing;
    const source = stage.writerOf(KEYS[0]!);
    const destination = stage.nodes.up.find(
      (each) => each.member?.isServing === true && each !== source,
    )!;
    const link = listing.connect(source);
    const own = listing.scan(link);
    expect(own.length).toBeLessThan(KEYS.length);
    const [cursor, begun] = listing.page(link, "0");
    const moved = [own[0]!, own[20]!, own[21]!, own.at(-1)!];
    const staying = own[40]!;
    listing.move(moved, source, destination);
    expect([...begun, ...listing.scan(link, cursor)]).toEqual(own);
    const expectOwn = (server: ClusterServer): void => {
      const client = listing.connect(server);
      expect([listing.scan(client), listing.keys(client)]).toEqual([own, own]);
    };
    expectOwn(source);
    expectOwn(stage.replicasOf(source)[0]!);

    stage.kill(source);
    expectOwn(stage.writerOf(staying, source));
    stage.revive(source);
    for (const each of stage.nodes.up) if (each.setId === source.setId) stage.kill(each);
    stage.heal();
    const writer = stage.writerOf(staying);
    expectOwn(writer);

    stage.pass(61_000);
    const client = listing.connect(writer);
    expect(listing.keys(client)).not.toContain(moved[0]!);
    expect(listing.scan(client)).toEqual(own);
  },
  TIMEOUT_MS,
);

test(
  "A node of a drained set still lists its keys, also after a restart",
  () => {
    const listing = new Listing();
    const { stage } = listing;
    const source = stage.writerOf(KEYS[0]!);
    const link = listing.connect(source);
    const own = listing.scan(link);
    const [cursor, begun] = listing.page(link, "0");
    void source.node.moveRequests.drain(source.setId!, false);
    stage.until(() => source.node.topology.value.sets.length === 1, "the set is retired");
    expect([...begun, ...listing.scan(link, cursor)]).toEqual(own);
    expect(listing.keys(listing.connect(source))).toEqual(own);

    stage.kill(source);
    const revived = stage.revive(source);
    stage.pass(30_000);
    const client = listing.connect(revived);
    expect([...begun, ...listing.scan(client, cursor)]).toEqual(expect.arrayContaining(own));
    expect(listing.keys(client)).toEqual(expect.arrayContaining(own));
    expect(listing.keys(listing.connect(stage.spare))).toEqual([]);
  },
  TIMEOUT_MS,
);

test(
  "A node lists none of the keys that follow the left slots at their new owner",
  () => {
    const listing = new Listing();
    const { stage } = listing;
    const writers = stage.nodes.up.filter(({ member }) => member?.isServing === true);
    const source = writers.find((each) => each.isOpen(0))!;
    const link = listing.connect(source);
    const own = listing.scan(link);
    const { end } = source.node.topology.value.runs[0]!;
    const start = slotOfName(own.at(-1)!, stage.swarm.slotHash);
    const { setId } = writers.find((each) => each !== source)!;
    void source.node.moveRequests.move([{ start, end }], setId!, false);
    stage.until(() => source.node.topology.value.ownerOf(start)?.id === setId, "the slots move");
    stage.pass(1000);
    expect([listing.scan(link), listing.keys(link)]).toEqual([own, own]);
  },
  TIMEOUT_MS,
);
