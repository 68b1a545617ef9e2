// What a client reads about a task. api-task.ts decodes it from the API's form.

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
  /** If the worker has payload keys, it is usually only the class of the error. */
  message?: string;
  /**
   * The full text of an error whose `message` conceals it. It is stored encrypted, and is absent if the client lacks the key or the
   * snapshot omits the payload.
   */
  detail?: string;
  /** The servers have dropped `detail` for lack of memory, or because of its size. */
  detailDropped?: boolean;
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
