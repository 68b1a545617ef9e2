// Bulk operations. The API reads an absent or empty criterion as "any", so a selection refuses them.
import { randomUUID } from "node:crypto";
import { inspect } from "node:util";
import { fromApi, part, requiredPart } from "./api.js";
import type { ApiClient } from "./api-client.js";
import { type ApiTask, taskInfo } from "./api-task.js";
import type { CallOptions } from "./call.js";
import { performance } from "./clock.js";
import { type Duration, milliseconds, seconds, sleep } from "./duration.js";
import { type ApiError, RowlockError } from "./errors.js";
import type { State, TaskInfo } from "./info.js";
import { CALL_OPTIONS, checkRequest, optionCheck, strictCheck } from "./unknown-options.js";

/** The change that a bulk operation applies to each task. */
export type Action = "cancel" | "retry" | "delete";

/** The tasks of one queue, or of all, that match every criterion. A criterion that is present must not be undefined or empty. */
export type Selection = ({ queue: string; allQueues?: false } | { allQueues: true; queue?: never }) & {
  kind?: string;
  /** Either live or finished states. Default: the live states that the action covers, but a retry leaves out tasks that have not failed. */
  states?: readonly State[];
  /** A CEL filter, such as `labels.campaign == "spring"`. */
  where?: string;
};

/** Makes a retry begin with one task and then 1% of the tasks, and stop if too many of them fail again. */
export interface Canary {
  /** How long to wait for each of the two trials. Default: 5 min. */
  wait?: Duration | undefined;
  /** Default: 10. */
  maxFailedPercent?: number | undefined;
}

/** The options of `operations.start`. */
export interface OperationOptions extends CallOptions {
  /** A description of up to 128 bytes. */
  name?: string | undefined;
  /** The maximum number of tasks to change per second. Default: no limit. */
  rate?: number | undefined;
  canary?: boolean | Canary | undefined;
}

/** The tasks that an operation would change. */
export interface OperationCount {
  matched: number;
  visited: number;
  /** The tasks for which the filter could not be evaluated. */
  failed: number;
  /** False if the count timed out after 30 s, so that more tasks may match. */
  complete: boolean;
  /** The matching tasks by state. */
  states: Partial<Record<State, number>>;
  /** Up to five matching tasks, without payloads and results. */
  examples: TaskInfo[];
  /** For a retry, how many of the matching tasks it would skip for an unmet dependency. */
  dependencyFailed?: number;
  /** Likewise, how many it would skip because of their unique keys, if any; see `OperationInfo`. */
  keyHeld?: number;
  outdated?: number;
}

/** A snapshot of a bulk operation. */
export interface OperationInfo {
  id: string;
  action: Action;
  name?: string;
  /** It has ended if it is `done`, `aborted` or `stopped`. */
  state: "running" | "waiting_canary" | "done" | "aborted" | "stopped";
  /** Why it stopped, or why its canary tasks have not started. */
  message?: string;
  visited: number;
  /** The sum of `changed`, `skipped`, `failed`, `dependencyFailed`, `keyHeld` and `outdated`. */
  matched: number;
  changed: number;
  /** The tasks that another request changed first. */
  skipped: number;
  failed: number;
  /** For a retry, the tasks that it skipped for an unmet dependency. */
  dependencyFailed?: number;
  /** Those that it skipped because another task held their unique key, if any. Retry them again once the key is free. */
  keyHeld?: number;
  /** Those that it skipped because a later task had replaced or debounced them, if any. */
  outdated?: number;
  /** The first ten failures. */
  errors: { taskId: string; error: ApiError }[];
  startedAt: Date;
  endedAt?: Date;
}

interface CountAnswer {
  examples: ApiTask[];
  states: { state: State; tasks: string }[];
  selection: object;
}

const CRITERIA = {
  queue: true,
  allQueues: true,
  kind: true,
  states: true,
  where: true,
} as const;
const checkSelection = strictCheck<Selection>("a selection", CRITERIA, { state: "use states" });
const checkStart = strictCheck<OperationOptions>(
  "operations.start",
  { ...CALL_OPTIONS, name: true, rate: true, canary: true },
  { dryRun: "use operations.count" },
);
const checkCanary = strictCheck<Canary>("a canary", { wait: true, maxFailedPercent: true });
const checkCount = strictCheck("operations.count", { signal: true });
const checkGet = optionCheck("operations.get", { signal: true });
const checkWait = optionCheck("operations.wait", { signal: true, timeout: true });

/** How long the servers may count, in milliseconds. */
const LONGEST_COUNT = 30_000;

/** Cancels, retries or deletes all tasks that match a selection. An operation runs on the servers, even if the program exits. */
export class Operations {
  constructor(private readonly client: ApiClient) {}

  /** Counts the tasks that `start` would change now, and changes nothing. */
  async count(
    action: Action,
    selection: Selection,
    options: { signal?: AbortSignal | undefined } = {},
  ): Promise<OperationCount> {
    checkCount(options);
    const answer = await this.client.link.call<CountAnswer>({
      method: "POST",
      path: "/operations:count",
      body: { action, selection: apiSelection(selection) },
      wait: LONGEST_COUNT,
      signal: options.signal,
    });
    const { examples, states, selection: _, ...numbers } = answer;
    return {
      ...fromApi(numbers),
      states: Object.fromEntries(states.map(({ state, tasks }) => [state, Number(tasks)])),
      examples: await Promise.all(examples.map((t) => taskInfo(this.client.codec, t, { omitsValues: true }))),
    } as OperationCount;
  }

  /** Starts an operation on the tasks that exist now, and returns without waiting: `start("cancel", { queue: "mail" })`. */
  async start(action: Action, selection: Selection, options: OperationOptions = {}): Promise<OperationInfo> {
    checkStart(options);
    const { name, rate, signal, requestId = randomUUID() } = options;
    const canary = apiCanary(options.canary);
    const body = { action, selection: apiSelection(selection), name, rate, canary, request_id: requestId };
    const wait = canary && LONGEST_COUNT; // the servers count first
    return infoOf(await this.client.link.call({ method: "POST", path: "/operations", body, once: true, wait, signal }));
  }

  /** Returns an operation. The last 1,000 that have ended are kept for up to 7 days. */
  async get(id: string, options: { signal?: AbortSignal | undefined } = {}): Promise<OperationInfo> {
    checkGet(options);
    return infoOf(await this.client.call("GET", `/operations/${part(id)}`, undefined, { signal: options.signal }));
  }

  /** Waits until an operation has ended, with any `state`. It polls, backing off to once a second. A timeout does not stop the operation. */
  async wait(
    id: string,
    options: { signal?: AbortSignal | undefined; timeout?: Duration | undefined } = {},
  ): Promise<OperationInfo> {
    checkWait(options);
    const { signal, timeout } = options;
    const until = timeout === undefined ? Infinity : performance.now() + milliseconds(timeout, "timeout");
    for (let pause = 20; ; pause = Math.min(2 * pause, 1000)) {
      const operation = await this.get(id, { signal });
      if (["done", "aborted", "stopped"].includes(operation.state)) return operation;
      const left = until - performance.now();
      if (left <= 0) throw new RowlockError("unavailable", `operation ${id} has not ended within ${timeout}`);
      await sleep(Math.min(pause, left), signal);
    }
  }

  /** Stops an operation without undoing its changes. It throws `state` if the operation has already ended. */
  async abort(id: string, options: CallOptions = {}): Promise<OperationInfo> {
    checkRequest("operations.abort", options);
    return infoOf(
      await this.client.change("POST", `/operations/${requiredPart("the operation", id)}:abort`, {}, options),
    );
  }
}

function apiSelection(selection: Selection): object {
  checkSelection(selection);
  const { queue, allQueues, kind, states, where } = selection ?? {};
  if ((allQueues === true) === (queue !== undefined))
    throw new RowlockError("invalid", `a selection needs either queue or allQueues: true, not ${inspect(selection)}`);
  for (const [name, value] of Object.entries({ queue, kind, states, where })) {
    const empty = (typeof value !== "string" && !Array.isArray(value)) || String(value).trim() === "";
    if (name in selection && empty)
      throw new RowlockError(
        "invalid",
        `${name} is ${inspect(value)} in a selection: give it a value, or leave it out`,
      );
  }
  return { queue, kind, states, where };
}

function apiCanary(canary: OperationOptions["canary"]): object | undefined {
  if (!canary) return undefined;
  if (canary === true) return {};
  checkCanary(canary);
  return { wait_seconds: seconds(canary.wait, "wait"), max_failed_percent: canary.maxFailedPercent };
}

function infoOf({ operation }: { operation: object }): OperationInfo {
  return fromApi(operation) as unknown as OperationInfo;
}
