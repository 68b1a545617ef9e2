import type { State } from "../info.js";

/** A new task in the API's form. */
export interface ApiNewTask {
  queue: string;
  kind: string;
  former_kinds?: string[];
  payload?: string;
  priority?: number;
  delay_seconds?: number;
  run_at?: string;
  max_attempts?: number;
  timeout_seconds?: number;
  backoff?: { initial_seconds?: number; maximum_seconds?: number; multiplier?: number; delays_seconds?: number[] };
  unique_key?: string;
  unique_mode?: string;
  unique_window_seconds?: number;
  debounce_max_seconds?: number;
  ttl_seconds?: number;
  give_up_after_seconds?: number | undefined;
  cost?: number | undefined;
  fair_key?: string;
  singleton_key?: string;
  ordered?: boolean;
  sticky_key?: string;
  require?: Record<string, string>;
  labels?: Record<string, string>;
  trace_context?: string;
  depends_on?: string[];
  dependencies?: { task_id?: string; ref?: string; when: string }[];
  on_parent_failure?: string;
  batch_id?: string;
  added_by?: { task_id: string };
  ref?: string;
  schedule?: string;
  nominal_at?: string;
  retry_of?: string;
  callback_of?: string;
  callback?: string;
  on_failure?: { kind: string; queue?: string };
  failure?: { task_id: string; kind: string; queue: string; reason: string; error: string };
}

/** A stored task in the API's form. */
export interface Stored extends Omit<ApiNewTask, "dependencies" | "added_by" | "former_kinds"> {
  id: string;
  spawned_by?: string;
  waiting_for?: string[];
  unreceived?: number;
  missed_steps?: string[];
  cancel_at?: string;
  expires_at?: string | undefined;
  give_up_at?: string | undefined;
  state: State;
  payload: string;
  priority: number;
  max_attempts: number;
  attempt: number;
  retry_count: number;
  enqueued_at: string;
  run_at: string;
  errors: { at: string; attempt: number; cause: string; message: string; detail?: string }[];
  result: string;
  reason: string;
  dependencies: { task_id: string; when: string }[];
  workflow_id?: string;
  /** The original request. */
  given: ApiNewTask;
}

/** Orders tasks or batches as they were created. */
export const byId = (a: { id: string }, b: { id: string }): number => (a.id < b.id ? -1 : a.id > b.id ? 1 : 0);

/** Returns the value of a key, which it creates if there is none. */
export function getOrAdd<K, V>(map: Map<K, V>, key: K, create: () => V): V {
  if (!map.has(key)) map.set(key, create());
  return map.get(key) as V;
}

/** Calls `onChange` with the task's previous state whenever a field is set that decides when the task runs or ends. */
export function observe(t: Stored, onChange: (before: State) => void): void {
  for (const name of ["state", "priority", "run_at", "expires_at", "give_up_at", "cancel_at"] as const) {
    let value = t[name];
    Object.defineProperty(t, name, {
      enumerable: true,
      get: () => value,
      set(next) {
        const before = t.state;
        value = next;
        onChange(before);
      },
    });
  }
}

/** Returns the task for the failure handler of a dead letter. */
export function failureTask(t: Stored, handler: NonNullable<Stored["on_failure"]>, hasGivenUp: boolean): ApiNewTask {
  const { id: task_id, kind, queue, reason, payload, priority, labels = {}, trace_context = "" } = t;
  const isExpiredByTtl = reason === "expired" && !hasGivenUp;
  const error = isExpiredByTtl || reason === "dependency_failed" ? "" : (t.errors.at(-1)?.message ?? "");
  const copied = { payload, priority, labels, trace_context };
  return {
    ...copied,
    ...(t.fair_key && (handler.queue || queue) === queue && { fair_key: t.fair_key }),
    ...(t.require && !handler.queue && { require: t.require }),
    kind: handler.kind,
    queue: handler.queue || queue,
    failure: { task_id, kind, queue, reason, error },
  };
}

/** Returns the reason for which a parent that has ended in the given state cancels a task, if it does. */
export function cancellation(t: Stored, when: string, parent: State): string | undefined {
  if (parent === "completed") return when === "failure" ? "not_needed" : undefined;
  const awaitsRetry = parent === "dead_letter" && t.workflow_id;
  return when === "success" && t.on_parent_failure === "cancel" && !awaitsRetry ? "dependency_failed" : undefined;
}
