// The steps of a workflow: their order, their filter, and which of them are drawn.

import { count, word } from "../format";
import { matchesWords } from "../listing";
import type { Task } from "../schema";
import { lastError } from "../task/give-up";

export const nameOf = (t: Task) => t.ref || t.kind || t.id;

export const parentsOf = (t: Task): { task_id: string; when?: string }[] =>
  t.dependencies.length ? t.dependencies : t.depends_on.map((task_id) => ({ task_id }));

/** Whether a step failed itself, rather than because of a dependency. */
export const isRootFailure = (t: Task) => t.state === "dead_letter" && t.reason !== "dependency_failed";

/** Whether a step, or one of its durable steps, has failed and will run again. */
export const isRetrying = (t: Task) =>
  Boolean(t.failing_step) || ((t.state === "scheduled" || t.state === "pending") && t.retry_count > 0 && !t.reason);

/** A step's state as it is shown. */
export const stateOf = (t: Task) => (isRetrying(t) ? "retrying" : t.state);

export const errorOf = (t: Task) => t.failing_step ?? lastError(t);

/** The step on which the page opens. */
export const focusOf = (steps: Task[]) =>
  steps.find(isRootFailure) ??
  steps.find((t) => t.state === "dead_letter") ??
  steps.find(isRetrying) ??
  steps.find((t) => t.state === "running") ??
  steps[0];

/** The tab under which a step is listed. */
export const groupOf = (t: Task) => (["scheduled", "blocked", "pending"].includes(stateOf(t)) ? "waiting" : stateOf(t));

export const filterSteps = (steps: Task[], query: string, group: string) =>
  steps.filter((t) => (!group || groupOf(t) === group) && matchesWords(query, t.ref, t.kind, t.queue, t.id, errorOf(t)?.message));

/** Returns the IDs of the matches and their direct neighbors, by importance: the failures, the focus and its neighbors, and the rest. */
export function stepsAround(steps: Task[], matches: Task[]): Set<string> {
  const focus = focusOf(matches);
  const known = new Set(steps.map((t) => t.id));
  const around = (center: Task[]) => {
    const ids = new Set(center.map((t) => t.id));
    const parents = center.flatMap((t) => parentsOf(t).map((p) => p.task_id)).filter((id) => known.has(id));
    const children = steps.filter((t) => parentsOf(t).some((p) => ids.has(p.task_id))).map((t) => t.id);
    return [...ids, ...parents, ...children];
  };
  const failures = matches.filter(isRootFailure).map((t) => t.id);
  return new Set([...failures, ...around(focus ? [focus] : []), ...around(matches)]);
}

/** Returns the steps that the dead letters have triggered through a failure edge, and the steps that those have triggered in turn. */
export function triggeredByFailures(steps: Task[]): Task[] {
  const released = steps.filter((t) => t.started_at || t.state === "pending" || t.state === "scheduled");
  const dead = new Set(steps.filter((t) => t.state === "dead_letter").map((t) => t.id));
  const triggered = new Set(released.filter((t) => parentsOf(t).some((p) => p.when === "failure" && dead.has(p.task_id))));
  // The loop also visits the steps that it adds. A step that follows any outcome would have run without the failure.
  for (const parent of triggered) {
    const children = released.filter((t) => parentsOf(t).some((p) => p.task_id === parent.id && p.when !== "any"));
    for (const child of children) triggered.add(child);
  }
  return [...triggered];
}

/** Returns the dead letters that a retry skips, because a step that undoes other work has completed for their failure, or is about to. */
export function compensated(steps: Task[]): Task[] {
  const undoing = steps.filter(
    (t) => t.state !== "dead_letter" && t.state !== "cancelled" && parentsOf(t).some((p) => p.when === "success"),
  );
  const failures = new Set(undoing.flatMap(parentsOf).flatMap((p) => (p.when === "failure" ? [p.task_id] : [])));
  return steps.filter((t) => t.state === "dead_letter" && failures.has(t.id));
}

/**
 * Returns the dead letters whose dependency failed, but which a retry would run, because no dependency has failed any longer. The steps
 * in `repaired` count as retried.
 */
export function readyToRetry(steps: Task[], repaired: Task[] = []): Task[] {
  const alive = steps.filter((t) => t.state !== "dead_letter" && t.state !== "cancelled");
  const met = new Set([...alive, ...repaired].map((t) => t.id));
  const skipped = new Set(compensated(steps));
  const ready: Task[] = [];
  const parentsFirst = steps.toSorted((a, b) => (a.id < b.id ? -1 : 1));
  for (const t of parentsFirst) {
    if (met.has(t.id) || t.state !== "dead_letter" || t.reason !== "dependency_failed" || skipped.has(t)) continue;
    if (!parentsOf(t).every((p) => p.when !== "failure" && met.has(p.task_id))) continue;
    ready.push(t);
    met.add(t.id);
  }
  return ready;
}

/** Returns the steps that did not run because of some steps, and can run once those are repaired. */
export function dependentsOf(steps: Task[], repaired: Task[]): Task[] {
  const ready = readyToRetry(steps, repaired);
  const reached = new Set(repaired.map((t) => t.id));
  return ready.filter((t) => parentsOf(t).some((p) => reached.has(p.task_id)) && reached.add(t.id));
}

const maxListed = 10;

/** Lists steps with their states, for a sentence. */
export function listSteps(steps: Task[]): string {
  const listed = steps.slice(0, maxListed).map((t) => `${nameOf(t)} (${word(stateOf(t)).toLowerCase()})`);
  return listed.join(", ") + (steps.length > maxListed ? ` and ${count(steps.length - maxListed)} more` : "");
}
