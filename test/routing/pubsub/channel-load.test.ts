import { expect, test } from "bun:test";
import { ChannelLoad } from "../../../bench/pubsub/channel-load.ts";
import { PubsubFixture } from "./pubsub-fixture.ts";

const lab = new PubsubFixture();

test.each([0, 200])(
  "ChannelLoad counts what the server runs, with %d subscribers",
  async (subscribers) => {
    const { statistics, broker } = lab.writer.server.context;
    const load = new ChannelLoad({ subscribers, patterns: 3, connections: 4, pipeline: 16 });
    await load.connect(lab.writer.port);
    const before = statistics.commands;
    const { operations } = await load.run(0);
    expect(operations).toBe(statistics.commands - before);
    await load.close();
    expect(broker.topics.isEmpty).toBe(true);
  },
);
