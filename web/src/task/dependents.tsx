// A retry by ID leaves the steps that depend on a workflow's step dead. The dialogs that repair a step offer to retry them too.

import { useState } from "preact/hooks";
import { may } from "../access";
import { get, post } from "../api";
import { plural } from "../format";
import { toFailure } from "../http";
import { usePoll } from "../query";
import type { Task } from "../schema";
import { note } from "../ui/notes";
import { dependentsOf, listSteps } from "../workflow/steps";

/** Returns the dependents that the user may retry. A workflow that is no longer kept, or that the user may not see, has none. */
export async function findDependents(task: Task | undefined, signal?: AbortSignal): Promise<Task[]> {
  if (task?.state !== "dead_letter" || !task.workflow_id) return [];
  try {
    const { tasks } = await get("workflows/{id}", { id: task.workflow_id, with_tasks: true }, signal);
    return dependentsOf(tasks, task).filter((t) => may("RetryTasks", t.queue));
  } catch (e) {
    if (toFailure(e).transient) throw e;
    return [];
  }
}

/** Call `retry` after the step itself has been retried, with the ID of that request. */
export function useDependents(task: Task | undefined) {
  const { data = [], loading } = usePoll(task?.workflow_id ? ["dependents", task.id] : null, (signal) => findDependents(task, signal), {
    paused: true,
  });
  const [wanted, setWanted] = useState(true);
  const retry = async (request: string) => {
    if (!wanted || data.length === 0) return;
    const ids = data.map((t) => t.id);
    const { results } = await post("tasks:retry", {
      ids,
      request_id: `${request}-dependents`,
      keep_dependencies: true,
      unfinished_only: true,
    });
    const refusals = results.flatMap((r) => r.error?.message || []);
    if (refusals.length > 0)
      note(`${plural(refusals.length, "dependent step was", "dependent steps were")} not retried: ${refusals[0]}`, true);
  };
  const offer = data.length > 0 && (
    <label class="check">
      <input type="checkbox" checked={wanted} onChange={(e) => setWanted(e.currentTarget.checked)} />
      <span>
        Then run {plural(data.length, "dependent step")}
        <small>{listSteps(data)}</small>
      </span>
    </label>
  );
  return { offer, retry, loading };
}
