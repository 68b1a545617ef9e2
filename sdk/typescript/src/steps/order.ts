import type { Replay } from "./replay.js";
import { type Entry, isBackoff, isMarker, RETRY_SUFFIX } from "./store.js";

/** A call that waits in a queue, which is sorted by `time` and then by `number`. */
interface Turn {
  readonly time: number;
  readonly number: number;
  /** The last write of a step that must end first, because its result may be earlier. Undefined unless the call waits for a result. */
  readonly gate?: number;
  go(): void;
}

/** The smallest difference between two times, in milliseconds. */
const INSTANT = 0.0005;

/**
 * Gives a handler its results in the order of the server's times, so that a race between branches has the same winner in every attempt.
 * It delivers one result at a time, and starts new work only when no result is due.
 *
 * It does not wait for entries that the handler has not asked for, because a deploy may have removed them. The exception is the entries
 * after a failure, because the handler's reaction may have stopped other branches. It waits for these entries until `giveUp` is called.
 */
export class Order {
  /** The number of the last checkpoint. The handler may skip the entries before it. */
  lastCheckpoint = 0;
  #turns: Turn[] = [];
  /** The waits that have a deadline. */
  #alarms: Turn[] = [];
  /** The results that the attempt started with, in order, and the index of the first that has not been delivered or passed. */
  #recorded: Entry[] = [];
  #next = 0;
  /** The times of the recorded waits, by number. */
  readonly #times = new Map<number, number>();
  /** The latest time that the server is known to have reached. */
  #latest = 0;
  /** The handler may still be reacting to the last result. */
  #isReacting = false;
  /** The steps' writes that are in flight, the oldest first. */
  readonly #writes = new Set<number>();
  #lastWrite = 0;
  /** How many calls of `during` are in progress. */
  #reads = 0;
  /** `#expected` has the entries from the first failure on, and `#failures` has its failed steps in reverse order. */
  #expected: Entry[] = [];
  #failures: Entry[] = [];
  /** Like `#failures`, but also has those before the last checkpoint. */
  #allFailures: Entry[] = [];
  #hasGivenUp = false;

  /** `onChange` must arrange a call of `advance`, after the microtasks. */
  constructor(
    private readonly replay: Replay,
    private readonly onChange: () => void,
  ) {}

  /** Takes the entries that the attempt starts with. */
  load(entries: readonly Entry[]): void {
    const sleeps = new Set<string>();
    for (const e of entries) {
      if (isBackoff(e)) sleeps.add(e.name.slice(0, -RETRY_SUFFIX.length));
      else if (e.kind === "checkpoint") this.lastCheckpoint = e.number;
      else if (e.finished_at && e.kind !== "race" && !isMarker(e)) this.#recorded.push(e);
    }
    const isFailure = (e: Entry): unknown =>
      e.interrupted || e.state === "timed_out" || (e.state === "failed" && !sleeps.has(e.name));
    const from = Math.max(this.#recorded.find(isFailure)?.number ?? Infinity, this.lastCheckpoint);
    this.#expected = entries.filter((e) => e.position && Math.max(e.number, e.position) >= from && !isMarker(e));
    const isFailedStep = (e: Entry): unknown => e.kind === "step" && isFailure(e) && !e.reopened;
    this.#failures = this.#expected.filter(isFailedStep).reverse();
    this.#allFailures = entries.filter(isFailedStep).reverse();
    // An attempt learns of a signal or child only at the wait's deadline, so a step that was running comes first.
    const begin = (e: Entry): number => (e.kind === "step" ? spanOf(e).start : spanOf(e).end - INSTANT);
    let busy = 0;
    for (const e of this.#recorded.sort((a, b) => begin(a) - begin(b))) {
      const { end } = spanOf(e);
      if (e.kind === "step") busy = Math.max(busy, end + INSTANT);
      else this.#times.set(e.number, Math.min(Math.max(end, busy), deadlineOf(e)));
      this.#latest = Math.max(this.#latest, end, busy);
    }
    this.#recorded.sort((a, b) => this.timeOf(a) - this.timeOf(b) || a.number - b.number);
  }

  /** Whether no call waits for its turn. */
  get isEmpty(): boolean {
    return this.#turns.length === 0;
  }

  /** Whether new work needs no turn. */
  get canStart(): boolean {
    return this.isEmpty && !this.#isReacting && !this.#reads && !this.#recorded[this.#next] && !this.#isExpecting;
  }

  get latest(): number {
    return this.#latest;
  }

  /** The earliest deadline of a wait. */
  get nextAlarm(): number | undefined {
    return this.#alarms[0]?.time;
  }

  /** The expected entries, up to the last one that the handler has not reached. */
  get expected(): readonly Entry[] {
    return this.#trim(this.#expected);
  }

  /** Returns the time at which the handler gets an entry's result. */
  timeOf(entry: Entry): number {
    return (entry.kind !== "step" && this.#times.get(entry.number)) || spanOf(entry).end;
  }

  /** Delivers a recorded result without a turn, and returns true, if it is the next one and began after the previous one had ended. */
  skipRecorded(entry: Entry): boolean {
    const previous = this.#recorded[this.#next - 1];
    if (this.#recorded[this.#next] !== entry || (previous && spanOf(entry).start < this.timeOf(previous))) return false;
    if (!this.#isFirst(this.timeOf(entry))) return false;
    this.#next++;
    return true;
  }

  /** Delivers a step's new result without a turn, and returns true, if no other result can precede it. */
  skipWritten(entry: Entry): boolean {
    if (this.#writes.size > 0 || !this.isEmpty) return false;
    if (this.#alarms.length > 0 && !this.#isFirst(this.timeOf(entry))) return false;
    this.#next = this.#recorded.length;
    return this.#reads === 0;
  }

  /** Makes results also wait for the failures before the last checkpoint, which the handler may otherwise skip. */
  expectAllFailures(): void {
    this.#failures = this.#allFailures;
  }

  /** Queues a result. A result that is not recorded has an infinite time, and follows all writes. */
  result(time: number, number: number, go: () => void): void {
    if (time < Infinity) this.#latest = Math.max(this.#latest, time);
    insert(this.#turns, { time, number, gate: time < Infinity ? this.#lastWrite : time, go });
    this.onChange();
  }

  /** Queues the start of new work. */
  start(go: () => void): void {
    insert(this.#turns, { time: Math.max(this.#latest, this.#turns.at(-1)?.time ?? 0), number: Infinity, go });
    this.onChange();
  }

  /** Calls back when `ring` reaches a time, and at the latest before a result of that time is delivered. */
  alarm(time: number, go: () => void): void {
    if (time < Infinity) insert(this.#alarms, { time, number: 0, go });
  }

  /** Delivers nothing until a request has ended, because it may return a result of any time. */
  during<T>(request: Promise<T>): Promise<T> {
    this.#reads++;
    const end = (): void => {
      this.#reads--;
      this.onChange();
    };
    request.then(end, end);
    return request;
  }

  /** Notes that a step is being written, and returns the function to call afterwards. Responses can overtake each other. */
  write(): () => void {
    const id = ++this.#lastWrite;
    this.#writes.add(id);
    return () => {
      this.#writes.delete(id);
      this.onChange();
    };
  }

  /** Continues the next calls, and reports whether there were any. Call it when no microtask is queued. */
  advance(): boolean {
    this.#isReacting = false;
    const [head] = this.#turns;
    if (!head || this.#reads > 0) return false;
    if (this.ring(Math.min(head.time, this.#latest))) return true;
    if (head.gate === undefined) return !this.#isExpecting && release(this.#turns, (t) => t.gate === undefined);
    const [oldest] = this.#writes;
    const precedes = (e: Entry | undefined): unknown =>
      e && (this.timeOf(e) - head.time || e.number - head.number) <= 0;
    if ((oldest && oldest <= head.gate) || precedes(this.#trim(this.#failures).at(-1))) return false;
    while (precedes(this.#recorded[this.#next])) this.#next++;
    this.#isReacting = true;
    this.#turns.shift()?.go();
    return true;
  }

  /** Continues the waits whose deadlines are not later than a time, and reports whether there were any. */
  ring(time: number): boolean {
    return release(this.#alarms, (t) => t.time <= time);
  }

  /** Stops waiting for the entries that hold up the next call. */
  giveUp(): void {
    this.#hasGivenUp ||= this.#turns[0]?.gate === undefined;
    this.#failures = [];
    this.#allFailures = [];
  }

  dropAlarm(go: () => void): void {
    this.#alarms = this.#alarms.filter((alarm) => alarm.go !== go);
  }

  dropAlarms(): void {
    this.#alarms = [];
  }

  get #isExpecting(): boolean {
    return !this.#hasGivenUp && this.expected.length > 0;
  }

  #isFirst(time: number): boolean {
    return !this.#reads && time < (this.#turns[0]?.time ?? Infinity) && time < (this.nextAlarm ?? Infinity);
  }

  /** Removes the reached entries from the end of a list. */
  #trim(list: Entry[]): Entry[] {
    while (list.length > 0 && this.replay.hasReached(list.at(-1) as Entry)) list.pop();
    return list;
  }
}

/** Converts a time of the API to milliseconds. Unlike a Date, it keeps the microseconds. */
export function parseTime(text: string | null | undefined): number {
  return text ? Date.parse(text) + Number(`0.${text.slice(23, -1)}`) : 0;
}

/** Returns the time at which a sleep or a wait for a signal ends by itself, or Infinity. */
export function deadlineOf({ kind, deadline }: Entry): number {
  return (kind !== "child" && parseTime(deadline)) || Infinity;
}

function spanOf(entry: Entry): { start: number; end: number } {
  entry.span ??= { start: parseTime(entry.started_at), end: parseTime(entry.finished_at) };
  return entry.span;
}

/** Adds a turn after those that are not later. */
function insert(queue: Turn[], turn: Turn): void {
  let [low, high] = [0, queue.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    const { time, number } = queue[middle] as Turn;
    if (time < turn.time || (time === turn.time && number <= turn.number)) low = middle + 1;
    else high = middle;
  }
  queue.splice(low, 0, turn);
}

/** Continues the first turns of a queue while they pass a test, and reports whether there were any. */
function release(queue: Turn[], test: (turn: Turn) => boolean): boolean {
  const count = queue.length;
  while (queue[0] && test(queue[0])) queue.shift()?.go();
  return queue.length < count;
}
