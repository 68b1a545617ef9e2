// Predicts how many tasks the retry guard will refuse, so that a button does not count them.

import { post } from "../api";
import { finished } from "../filter";
import { num, plural } from "../format";
import { usePoll } from "../query";
import type { CountOperationResponse, Task } from "../schema";
import { maxIDs } from "./choice";

const parentsOf = (t: Task) => [...t.dependencies.map((d) => d.task_id), ...(t.failure ? [t.failure.task_id] : [])];

const dependsOnOthers = (t: Task) => parentsOf(t).length > 0 || Boolean(t.workflow_id) || t.reason === "dependency_failed";

const isGuarded = (t: Task) => dependsOnOthers(t) || Boolean(t.unique_key);

type Guarded = Pick<CountOperationResponse, "dependency_failed" | "key_held" | "outdated">;

/** How many tasks the guard refuses, for any reason. */
export const countGuarded = (n: Guarded | undefined) => num(n?.dependency_failed) + num(n?.key_held) + num(n?.outdated);

/** The server counts only dead letters. `exact` is false if it may refuse more than `guarded`. */
export function useRetryForecast(tasks: Task[]): { guarded: Guarded | undefined; exact: boolean } {
  const dead = tasks.filter((t) => t.state === "dead_letter");
  const parents = new Set(dead.flatMap(parentsOf));
  const ids = dead.some(isGuarded) ? dead.filter((t) => isGuarded(t) || parents.has(t.id)).map((t) => t.id) : [];
  const countable = ids.length > 0 && ids.length <= maxIDs;
  const { data } = usePoll(countable ? ["retry forecast", ids] : null, (signal) =>
    post(
      "operations:count",
      { action: "retry", within_seconds: 2, selection: { states: ["dead_letter"], where: `id in ${JSON.stringify(ids)}` } },
      signal,
    ),
  );
  const counted = ids.length === 0 || Boolean(data?.complete);
  // A cancelled task is also refused if it has been retried already, which the task does not show.
  const guardsCopy = tasks.some((t) => t.state === "cancelled" || (finished(t.state) && dependsOnOthers(t)));
  return { guarded: data?.complete ? data : undefined, exact: counted && !guardsCopy };
}

export const SkippedByGuard = ({ of }: { of: Guarded | undefined }) => (
  <>
    <Skipped tasks={num(of?.dependency_failed)}>
      a dependency failed and is not part of this retry, one that had to fail has completed, or the failure was compensated. Retry a failed
      dependency first, or run a task from its own page.
    </Skipped>
    <Skipped tasks={num(of?.key_held)}>
      only one task with a unique key runs at a time. Delete the duplicates, and retry the others once the holder of the key has ended.
    </Skipped>
    <Skipped tasks={num(of?.outdated)}>a later task with the same unique key has a newer payload.</Skipped>
  </>
);

const Skipped = ({ tasks, children }: { tasks: number; children: string }) =>
  tasks > 0 ? (
    <p>
      <b>{plural(tasks, "task is", "tasks are")} skipped</b> because {children}
    </p>
  ) : null;
