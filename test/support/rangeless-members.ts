/** A preload for nodes that ignore questions about ranges, as those of an older version do. A corrupt node then needs a copy. */
import { RangeExchange } from "../../src/cluster/checkpoints/range-exchange.ts";

RangeExchange.prototype.receive = () => undefined;
