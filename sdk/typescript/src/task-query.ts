// The criteria by which a client lists tasks.

import type { query } from "./api.js";
import { RowlockError } from "./errors.js";
import type { State, TaskInfo } from "./info.js";
import { optionCheck } from "./unknown-options.js";

/** The criteria of `list`. A task must match all of them. */
export interface Query {
  queue?: string | undefined;
  kind?: string | undefined;
  /** Either live or finished states. Default: all live states. */
  states?: readonly State[] | undefined;
  /** A CEL filter, such as `payload.to == "ada@example.com"`. */
  where?: string | undefined;
  /** An empty or undefined ID is refused. */
  batchId?: string | undefined;
  workerId?: string | undefined;
  /** The name of a signal or mailbox that the task waits for. */
  waitingFor?: string | undefined;
  /** Lists the most recently finished or enqueued tasks first. */
  newestFirst?: boolean | undefined;
  omitPayload?: boolean | undefined;
}

/** The criteria of `page`, and the page to return. */
export interface PageQuery extends Query {
  /** The `nextCursor` of the previous page, which had the same criteria. */
  cursor?: string | undefined;
  /** 1 to 1,000. Default: 100. */
  pageSize?: number | undefined;
}

/** One page of a list of tasks. */
export interface TaskPage {
  tasks: TaskInfo[];
  /** Empty on the last page. A short or empty page need not be the last. */
  nextCursor: string;
}

const CRITERIA: Record<keyof Query, true> = {
  queue: true,
  kind: true,
  states: true,
  where: true,
  batchId: true,
  workerId: true,
  waitingFor: true,
  newestFirst: true,
  omitPayload: true,
};
const USE_STATES = { state: "use states", status: "use states", types: "use states" };
export const checkQuery = optionCheck<Query>("list", CRITERIA, USE_STATES);
export const checkPage = optionCheck<PageQuery>(
  "page",
  { ...CRITERIA, cursor: true, pageSize: true },
  { ...USE_STATES, limit: "use pageSize" },
);
const IN_QUERY = "pass it in the first argument";
export const checkPageCall = optionCheck("page", { signal: true }, { cursor: IN_QUERY, pageSize: IN_QUERY });

/** Returns the criteria of a list in the API's form. */
export function parametersOf(q: Query): Parameters<typeof query>[0] {
  if ("batchId" in q && !q.batchId) {
    throw new RowlockError(
      "invalid",
      `batchId is ${JSON.stringify(q.batchId)}: give it a value, or leave it out to list the tasks of any batch`,
    );
  }
  return {
    queue: q.queue,
    kind: q.kind,
    states: q.states,
    where: q.where,
    batch_id: q.batchId,
    worker_id: q.workerId,
    waiting_for: q.waitingFor,
    newest_first: q.newestFirst,
    omit_payload: q.omitPayload,
  };
}
