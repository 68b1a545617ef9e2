import { fromApi } from "./api.js";
import { type Codec, payloadSubject, resultSubject } from "./codec.js";
import { RowlockError } from "./errors.js";
import { isReference } from "./keyring.js";
import { isUnfetched } from "./unfetched.js";
import { readHints, splitLabels } from "./values/hints.js";
import { droppedError, isDropped } from "./values/json.js";
import { failOnRead, failOnReadOrCopy } from "./values/omitted.js";
import { decodePayload } from "./values/payload.js";

/** A task's state. */
export type State = "scheduled" | "blocked" | "pending" | "running" | "completed" | "cancelled" | "dead_letter";

/** Reports whether a task in this state will not run again unless it is retried. */
export function hasEnded(state: State): boolean {
  return state === "completed" || state === "cancelled" || state === "dead_letter";
}

/** The error of one attempt. */
export interface TaskError {
  at: Date;
  attempt: number;
  cause: "failed" | "permanent" | "timeout" | "worker_lost";
  message?: string;
  workerId?: string;
  /** Set if it was an attempt of this step that failed, and not the task's attempt. */
  step?: string;
  /** The number of the step's attempt, from 1. */
  stepAttempt?: number;
}

/** The last progress report of a running task. */
export interface Progress {
  /** 0 to 100. */
  percent: number;
  message?: string;
  at: Date;
}

/** A snapshot of a task. Durations are in milliseconds, and fields that do not apply are omitted. */
export interface TaskInfo<Result = unknown> {
  id: string;
  queue: string;
  kind: string;
  state: State;
  priority: number;
  /** Parsed JSON, or else a string, or else bytes. Reading it throws the codec's error if that failed to fetch the value. */
  payload?: unknown;
  /** The handler's result, in the same forms. */
  result?: Result;
  /** The result could not be encoded, so reading `result` throws, and `client.result` rejects. */
  resultDropped?: boolean;
  /** The token has only the viewer role on the queue, so reading `payload` or `result` throws a `denied` error. */
  redacted?: boolean;
  /** The call that returned this snapshot omits `payload` and `result`, so reading them throws a `state` error. */
  valuesOmitted?: boolean;
  payloadBytes: number;
  labels: Record<string, string>;
  /** The number of attempts so far. */
  attempt: number;
  maxAttempts: number;
  /** Failed attempts. */
  retryCount: number;
  workerDeaths: number;
  maxWorkerDeaths: number;
  /** The worker that holds the lease, or held the last one. */
  workerId?: string;
  enqueuedAt: Date;
  runAt?: Date;
  startedAt?: Date;
  finishedAt?: Date;
  expiresAt?: Date;
  giveUpAfter?: number;
  /** When the period of `giveUpAfter` ends. */
  giveUpAt?: Date;
  /** How many starts it counts as under a rate. Absent means 1. */
  cost?: number;
  /** The time of the last progress report. */
  heartbeatAt?: Date;
  timeout: number;
  /** The newest errors, oldest first. */
  errors: TaskError[];
  /** The oldest step whose function is running, and for how many milliseconds, as the worker last reported it. Lists omit it. */
  runningStep?: { name: string; age: number };
  /** The last failed attempt of a step that is still being retried. */
  failingStep?: TaskError;
  /** The newest errors after which a step was retried, oldest first. */
  stepErrors?: TaskError[];
  /** When a step is retried, if the task is suspended until then. */
  stepRetryAt?: Date;
  /** The first 10 recorded steps that the handler did not reach before it last waited or completed. */
  missedSteps?: string[];
  /**
   * Why it is a dead letter: `failed`, `attempts_exhausted`, `expired`, `poison`, `dependency_failed`. Why it was cancelled: `cancelled`,
   * `replaced`, `superseded`, `dependency_failed`, `not_needed`, `parent_cancelled`. Why it is suspended: `sleeping`,
   * `waiting_for_signal`, `waiting_for_children`.
   */
  reason?: string;
  /** The signals and mailboxes that it waits for, while it is suspended. */
  waitingFor?: string[];
  /** The number of accepted signals and messages that its handler has not received. */
  unreceived?: number;
  /** When a graceful cancellation ends it, if it has not ended by then. */
  cancelAt?: Date;
  progress?: Progress;
  /** The finished task that this one retries. */
  retryOf?: string;
  /** The task that spawned it as a child. */
  spawnedBy?: string;
  /** The lease's fencing token, a 64-bit integer. */
  token?: string;
  fairKey?: string;
  singletonKey?: string;
  ordered?: boolean;
  stickyKey?: string;
  uniqueKey?: string;
  uniqueWindow?: number;
  require?: Record<string, string>;
  traceContext?: string;
  dependencies?: { taskId: string; when: "success" | "failure" | "any" }[];
  /** The schedule that created it, and the nominal time of the tick. */
  schedule?: string;
  nominalAt?: Date;
  /** Its workflow, and its name in that workflow. */
  workflowId?: string;
  ref?: string;
  batchId?: string;
  /** The batch whose callback it is, and which callback. */
  callbackOf?: string;
  callback?: "on_success" | "on_death" | "on_complete";
  fingerprint?: string;
  originQueue?: string;
  onFailure?: { kind: string; queue?: string };
  /** Set if it is the task of a failure handler. Its payload is then that of the dead letter. */
  failure?: Failure;
}

/** Returns the error with which a task has ended. A task can give up while it retries a step. */
export function lastError(task: TaskInfo): TaskError | undefined {
  const ofTask = task.errors.at(-1);
  const ofStep = task.reason === "expired" ? task.stepErrors?.at(-1) : undefined;
  return ofStep && (!ofTask || ofStep.at > ofTask.at) ? ofStep : ofTask;
}

/** The dead letter for which a failure handler runs. */
export interface Failure {
  taskId: string;
  kind: string;
  /** The queue in which it has failed. */
  queue: string;
  reason: "failed" | "attempts_exhausted" | "expired" | "poison" | "dependency_failed";
  /** The message of its last error. It is absent if no attempt has failed, as after a TTL or a failed dependency. */
  error?: string;
  /** In a `TaskInfo`: the handler's queue, while that has no room for the task. */
  waitingForQueue?: string;
}

/** The fields of the API's task that need decoding. */
export interface ApiTask {
  id: string;
  kind: string;
  state?: State;
  payload?: string;
  result?: string;
  labels?: Record<string, string>;
  journal?: unknown;
  redacted?: boolean;
  failure?: { kind?: string } | null;
}

/** Returns the kind for which a task's payload is encoded. The task of a failure handler has the payload of the dead letter. */
export function payloadKind(t: Pick<ApiTask, "kind" | "failure">): string {
  return t.failure ? (t.failure.kind ?? "") : t.kind;
}

/**
 * Converts the API's task. Data that the codec cannot decode is returned as bytes, unless it failed to fetch the value. `omitted` is set
 * if the request omits values.
 */
export async function taskInfo(codec: Codec, t: ApiTask, omitted = false): Promise<TaskInfo> {
  const { payload, result, journal: _, ...rest } = t;
  const { labels, hints } = splitLabels(t.labels);
  const info = { kind: "", errors: [], ...fromApi(rest), labels } as unknown as TaskInfo;
  if (omitted) info.valuesOmitted = true;
  if (omitted || t.redacted) {
    const error = (): Error => (t.redacted ? redactedError(t) : omittedError(t));
    if (info.payloadBytes > 0) failOnRead(info, "payload", error);
    if (info.state === "completed") failOnRead(info, "result", error);
    return info;
  }
  if (payload) {
    const { value, error, unfetched } = await read(codec, payloadSubject(payloadKind(t)), payload, hints);
    if (unfetched) failOnReadOrCopy(info, "payload", error);
    else info.payload = value;
  }
  if (result) {
    const { value, bytes, error, unfetched } = await read(codec, resultSubject(t.id), result);
    if (unfetched) failOnReadOrCopy(info, "result", error);
    else if (isDropped(bytes)) {
      info.resultDropped = true;
      failOnRead(info, "result", () => droppedError(`task ${t.id}`));
    } else {
      info.result = value;
      rawResults.set(info, bytes);
    }
  }
  return info;
}

function omittedError({ id }: ApiTask): RowlockError {
  return new RowlockError(
    "state",
    `this snapshot omits the payload and result of task ${id}: read them with client.get`,
  );
}

function redactedError({ id }: ApiTask): RowlockError {
  return new RowlockError(
    "denied",
    `reading the payload or result of task ${id} requires the reader role on its queue`,
  );
}

/** Returns the result of the API's task in base64, or throws if the token may not read it. */
export function storedResult(t: ApiTask): string | undefined {
  if (t.redacted) throw redactedError(t);
  return t.result;
}

/** Decodes only the result of the API's task, which costs a fraction of `taskInfo`. */
export async function resultOf(codec: Codec, t: ApiTask): Promise<{ value?: unknown; bytes?: Uint8Array }> {
  const stored = storedResult(t);
  if (!stored) return {};
  const result = await read(codec, resultSubject(t.id), stored);
  // `taskInfo` keeps a reference if the client lacks its codec or key, but a reader of the result must get the error.
  if (result.unfetched || (result.error && isReference(result.bytes))) throw result.error;
  if (isDropped(result.bytes)) throw droppedError(`task ${t.id}`);
  return result;
}

/** The results of tasks before they were parsed, for schemas that expect bytes. */
export const rawResults: WeakMap<TaskInfo, Uint8Array> = new WeakMap();

async function read(
  codec: Codec,
  subject: string,
  base64: string,
  hints = "",
): Promise<{ value: unknown; bytes: Uint8Array; error?: unknown; unfetched?: boolean }> {
  const data = new Uint8Array(Buffer.from(base64, "base64"));
  try {
    const bytes = await codec.decode(subject, data);
    return { value: decodePayload({ bytes, hints: hints ? await readHints(codec, hints) : undefined }), bytes };
  } catch (error) {
    return { value: data, bytes: data, error, unfetched: isUnfetched(data, error) };
  }
}
