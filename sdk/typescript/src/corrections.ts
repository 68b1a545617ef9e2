// Converts changes of existing tasks to the API's form, for `edit`, `correct` and `reschedule`.
import { inspect } from "node:util";
import { part, query } from "./api.js";
import type { ApiClient } from "./api-client.js";
import { type ApiTask, payloadKind } from "./api-task.js";
import { type Duration, delayOf, isNegative, milliseconds } from "./duration.js";
import { encodeReplacement } from "./enqueue/encode.js";
import { RowlockError } from "./errors.js";
import { timestamp } from "./options.js";
import { idOf } from "./task-ref.js";
import { isRecord, optionCheck } from "./unknown-options.js";
import { readHints, splitLabels } from "./values/hints.js";
import { snapshotArguments } from "./values/policy.js";

/** The changes that `edit` or `correct` applies to a task. */
export interface Correction {
  id: string;
  payload?: unknown;
  queue?: string | undefined;
  priority?: number | undefined;
  timeout?: Duration | undefined;
}

/** The changes that `reschedule` applies to a task. */
export interface NewSchedule {
  delay?: Duration;
  runAt?: Date;
  priority?: number;
}

/** How many tasks are read at once. Each read needs a connection. */
const MAX_READS = 32;

const checkCorrection = optionCheck<Correction>("a correction", {
  id: true,
  payload: true,
  queue: true,
  priority: true,
  timeout: true,
});

const NEW_SCHEDULE = { delay: true, runAt: true, priority: true } as const;
const checkNewSchedule = optionCheck<NewSchedule>("reschedule", NEW_SCHEDULE);

/** Encodes corrections. A new payload must be encoded for the kind and the type hints of its task, so that task is read first. */
export function encodeCorrections(
  client: ApiClient,
  corrections: readonly Correction[],
  signal: AbortSignal | undefined,
): Promise<object[]> {
  for (const correction of corrections) checkCorrection(correction);

  const reads: Promise<{ task: ApiTask }>[] = [];
  function readTask(id: string): Promise<{ task: ApiTask }> {
    const path = `/tasks/${part(idOf(id))}${query({ omit_payload: true })}`;
    const turn = Promise.resolve(reads.at(-MAX_READS));
    const read = turn.then(() => client.call<{ task: ApiTask }>("GET", path, undefined, { signal }));
    reads.push(read);
    return read;
  }

  async function encodeNewPayload(id: string, payload: unknown): Promise<string> {
    const next = snapshotArguments(client.encoding, payload, `the payload of task ${id}`, "correction");
    const { task } = await readTask(id);
    const hints = await readHints(client.codec, splitLabels(task.labels).hints);
    return encodeReplacement(client.encoding, { kind: payloadKind(task), hints }, next);
  }

  const encoded = corrections.map(async ({ id, payload, queue, priority, timeout }) => ({
    id,
    queue,
    priority,
    payload: payload === undefined ? undefined : await encodeNewPayload(id, payload),
    timeout_seconds: timeout === undefined ? undefined : milliseconds(timeout, "timeout") / 1000,
  }));
  return Promise.all(encoded);
}

/** Encodes the argument of `reschedule`. */
export function encodeNewSchedule(to: NewSchedule): object {
  if (!saysWhatToDo(to)) {
    const message = `reschedule needs delay, runAt or priority, or {} to run the task now, not ${inspect(to)}`;
    throw new RowlockError("invalid", message);
  }
  checkNewSchedule(to);

  // Together with a priority, a delay of zero would keep the task's time.
  const shortest = isNegative(to.delay) && to.priority !== undefined ? 1 : 0;
  return {
    delay_seconds: to.delay === undefined ? undefined : Math.max(delayOf(to.delay, "delay"), shortest) / 1000,
    run_at: timestamp(to.runAt, "runAt"),
    priority: to.priority,
  };
}

/** Reports whether an argument has a time or a priority, or is `{}`. Anything else would run the task now by mistake. */
function saysWhatToDo(to: unknown): boolean {
  if (!isRecord(to)) return false;

  const present = Object.keys(NEW_SCHEDULE).filter((name) => name in to);
  if (present.length === 0) return Object.keys(to).length === 0;
  return present.some((name) => (Reflect.get(to, name) ?? undefined) !== undefined);
}
