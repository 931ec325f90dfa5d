/** The answer of every route of the playground's demo. The routes are in app/playground/demo.ts, the page in page/demo. */

export interface DemoState {
  readonly bounds: DemoBounds;
  /** The sets that have slots, in the order of their slots. */
  readonly sets: readonly DemoSet[];
  readonly stoppedPorts: readonly number[];
  /** The newest load. */
  readonly load: DemoLoadState | undefined;
}

export interface DemoBounds {
  readonly keysMax: number;
  readonly durationMsMax: number;
}

export interface DemoSet {
  readonly id: string;
  readonly writerPort: number | undefined;
  /** The reason why its writer cannot be killed now. */
  readonly obstacle: string | undefined;
}

/** Times count from the start of the load. */
export interface DemoLoadState {
  readonly isRunning: boolean;
  readonly elapsedMs: number;
  readonly answered: number;
  /** Writes that got an error which says that they have not run. */
  readonly refused: number;
  readonly lastRefusal: string | undefined;
  readonly timeline: DemoTimeline;
  /** The oldest comes first. */
  readonly failovers: readonly DemoFailover[];
  readonly isCounting: boolean;
  readonly count: DemoCount | undefined;
}

/** Answered writes in the last steps of the load. */
export interface DemoTimeline {
  readonly startMs: number;
  readonly stepMs: number;
  readonly stepsMax: number;
  readonly answeredBySet: Readonly<Record<string, readonly number[]>>;
}

export interface DemoFailover {
  readonly setId: string;
  readonly killedPort: number;
  readonly atMs: number;
  readonly successorPort: number | undefined;
  /** From the kill to the first answer to a write that was sent to the set after it. */
  readonly pauseMs: number | undefined;
}

/** The result of reading the load's keys back. answered = found + lost + unread. */
export interface DemoCount {
  readonly atMs: number;
  /** Writes that were answered with OK before the count began. */
  readonly answered: number;
  readonly found: number;
  /** The key is missing, or has another value. */
  readonly lost: number;
  /** The first of them. */
  readonly lostKeys: readonly string[];
  /** The read failed. */
  readonly unread: number;
  readonly readError: string | undefined;
  /** Writes that got UNKNOWN, or no reply. */
  readonly unknown: number;
  /** Writes with an unknown outcome whose value was found. */
  readonly unknownFound: number;
}
