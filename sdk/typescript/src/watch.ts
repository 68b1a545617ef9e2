import { fromApi, query } from "./api.js";
import { clearTimeout, performance, setTimeout } from "./clock.js";
import { sleep } from "./duration.js";
import { type ApiError, errorOf, RowlockError } from "./errors.js";
import type { State } from "./info.js";
import { onAbort } from "./signals.js";
import type { Caller } from "./transport/caller.js";
import { canonical } from "./validation.js";

/** Something that happened to a task. */
export interface TaskEvent {
  /** Where to resume after this event. */
  position: string;
  type: "state" | "moved" | "progressed";
  at: Date;
  taskId: string;
  queue: string;
  fromQueue?: string;
  kind?: string;
  /** Absent for a new task. */
  fromState?: State;
  /** Absent for a deleted task. */
  toState?: State;
  reason?: string;
  attempt?: number;
  retryCount?: number;
  percent?: number;
}

/** Selects events. Every given field must match. */
export interface WatchQuery {
  /** Any number of tasks. An empty list is no filter. */
  ids?: readonly string[] | undefined;
  queue?: string | undefined;
  kind?: string | undefined;
  /** The states that an event moves its task to. */
  states?: readonly State[] | undefined;
  /** Includes progress events. */
  progress?: boolean | undefined;
  /** The position to start after, or `oldest` for all events that a server still has. Default: now. */
  after?: string | undefined;
  /** Called when all events up to a position have been handled: at the start, and periodically while nothing happens. */
  onPosition?: ((position: string) => void) | undefined;
}

/** A stream that is silent for this long is abandoned. Servers write at least every 5 s. */
const SILENCE = 16_000;
/** The servers filter by this many IDs. The client applies a longer list itself. */
const MAX_IDS = 1_000;

/** Yields events, reconnecting when a stream ends. */
export async function* watch(
  link: Caller,
  q: WatchQuery,
  signal?: AbortSignal,
): AsyncGenerator<TaskEvent, void, undefined> {
  const { onPosition, states, queue, kind, progress } = q;
  const wanted = q.ids && q.ids.length > MAX_IDS ? new Set(q.ids.map(canonical)) : undefined;
  const ids = wanted ? undefined : q.ids;
  let after = q.after;
  let refusals = 0; // consecutive; another member may still accept the watch
  let troubled = 0;
  for (let attempt = 0; !signal?.aborted; attempt++) {
    const stop = new AbortController();
    const forget = onAbort(signal, () => stop.abort());
    let busy = false; // the caller is handling an event
    let accepted = false;
    const silence: NodeJS.Timeout = setTimeout(() => (busy ? silence.refresh() : stop.abort()), SILENCE);
    try {
      const path = `/events${query({ queue, kind, progress, ids, states, after })}`;
      for await (const e of events(link.stream(path, stop.signal))) {
        silence.refresh();
        if (e.error) throw errorOf(e.error);
        accepted = true;
        troubled = refusals = attempt = 0;
        busy = true;
        const event = e.event && (!wanted || wanted.has(e.event.taskId)) ? e.event : undefined;
        if (event) yield event;
        busy = false;
        after = e.position;
        if (!event) onPosition?.(after);
      }
    } catch (e) {
      if (signal?.aborted) return;
      if (!RowlockError.is(e)) throw e;
      if (e.code === "position_lost" || e.reason === "too_many_watchers") {
        if (++refusals >= link.connection.urls.length) throw e;
        link.next();
        continue;
      }
      troubled ||= performance.now();
      // The stream's token expired, was rotated or has new grants. The next stream is opened with the current credentials.
      const renewable = accepted && e.reason === "unauthenticated";
      if ((e.code !== "unavailable" && !renewable) || performance.now() - troubled > link.patience.retryFor) throw e;
    } finally {
      clearTimeout(silence);
      forget();
      stop.abort();
    }
    await sleep(Math.min(20 * 2 ** Math.min(attempt, 5), 500), signal);
  }
}

interface Message {
  position: string;
  event?: TaskEvent;
  error?: ApiError;
}

/** Parses server-sent events. */
async function* events(pieces: AsyncIterable<string>): AsyncGenerator<Message, void, undefined> {
  let rest = "";
  for await (const piece of pieces) {
    const blocks = (rest + piece).split("\n\n");
    rest = blocks.pop() ?? "";
    for (const block of blocks) {
      const fields = new Map(
        block.split("\n").map((line) => [line.slice(0, line.indexOf(":")), line.slice(line.indexOf(":") + 2)] as const),
      );
      const data = fields.get("data");
      const position = fields.get("id");
      if (fields.get("event") === "error") yield { position: "", error: JSON.parse(data ?? "{}") };
      else if (position !== undefined)
        yield { position, ...(data && { event: fromApi(JSON.parse(data)) as unknown as TaskEvent }) };
    }
  }
}
