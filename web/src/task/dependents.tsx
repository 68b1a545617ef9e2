// A retry by ID leaves the steps that depend on a workflow's step dead. Every dialog that repairs a step offers to retry them too.

import { useState } from "preact/hooks";
import { may } from "../access";
import { get, post } from "../api";
import { inChunks } from "../bulk/run";
import { plural } from "../format";
import { toFailure } from "../http";
import { usePoll } from "../query";
import type { Task } from "../schema";
import { note } from "../ui/notes";
import { dependentsOf, listSteps } from "../workflow/steps";

/** A dialog reads at most this many workflows, each with all of its steps. */
const maxWorkflows = 50;

export const isDeadStep = (t: Task) => t.state === "dead_letter" && Boolean(t.workflow_id);

/** Says what to do about the dependents of steps, in a dialog that cannot retry them. */
export const DependentsStay = () => (
  <p>Steps of workflows that depend on these tasks stay dead letters. To run them, retry their cause, or their workflow, afterward.</p>
);

/** Returns the dependents that the user may retry. A workflow that is no longer kept, or that the user may not see, has none. */
export async function findDependents(tasks: Task[], signal?: AbortSignal): Promise<Task[]> {
  const dependents: Task[] = [];
  for (const [id, repaired] of Map.groupBy(tasks.filter(isDeadStep), (t) => t.workflow_id)) {
    try {
      const { tasks: steps } = await get("workflows/{id}", { id, with_tasks: true }, signal);
      dependents.push(...dependentsOf(steps, repaired));
    } catch (e) {
      if (toFailure(e).transient) throw e;
    }
  }
  return dependents.filter((t) => may("RetryTasks", t.queue));
}

/** Call `retry` after the tasks themselves have been retried, with the ID of that request. */
export function useDependents(tasks: Task[]) {
  const steps = tasks.filter(isDeadStep);
  const tooMany = new Set(steps.map((t) => t.workflow_id)).size > maxWorkflows;
  const key = steps.length > 0 && !tooMany ? ["dependents", steps.map((t) => t.id)] : null;
  const { data = [], loading } = usePoll(key, (signal) => findDependents(steps, signal), { paused: true });
  const [wanted, setWanted] = useState(true);
  const retry = async (request: string) => {
    const refusals: string[] = [];
    for (const [i, chunk] of inChunks(wanted ? data : []).entries()) {
      const ids = chunk.map((t) => t.id);
      const request_id = `${request}-dependents-${i}`;
      const { results } = await post("tasks:retry", { ids, request_id, keep_dependencies: true, unfinished_only: true });
      refusals.push(...results.flatMap((r) => r.error?.message || []));
    }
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
  return { offer: tooMany ? <DependentsStay /> : offer, retry, loading };
}
