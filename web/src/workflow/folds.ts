// Folds: the steps of one depth and kind, which a large graph draws as one node.

import { word } from "../format";
import type { Task } from "../schema";
import { commonPrefix, stemOf } from "./names";
import { isRetrying, isRootFailure, nameOf, parentsOf, stepsAround } from "./steps";

const maxUnfolded = 50;
const minFolded = 5;
/** How many failed steps a collapsed fold shows. It counts all of them. */
const maxFailures = 5;

/** One step, or a fold of several. */
export interface Group {
  /** It does not depend on the steps' states, so a fold keeps it while the workflow runs. */
  id: string;
  name: string;
  steps: Task[];
  /** Whether the steps match the filter. The others are drawn because they are neighbors of a match. */
  matched: boolean;
}

export const isFold = (group: Group) => group.steps.length > 1;

const kindOf = (t: Task) => t.kind || t.queue;

/** The depth of a step is the length of the longest chain of dependencies that leads to it. */
function depthsOf(steps: Task[]): (id: string) => number {
  const byID = new Map(steps.map((t) => [t.id, t]));
  const depths = new Map<string, number>();
  const depthOf = (id: string): number => {
    const step = byID.get(id);
    if (!step) return -1;
    const depth = depths.get(id) ?? 1 + Math.max(-1, ...parentsOf(step).map((p) => depthOf(p.task_id)));
    depths.set(id, depth);
    return depth;
  };
  return depthOf;
}

/** Returns the steps of each depth and kind. */
function peersOf(steps: Task[]): Task[][] {
  const depthOf = depthsOf(steps);
  const peers = new Map<string, Task[]>();
  for (const t of steps) {
    const key = `${depthOf(t.id)} ${kindOf(t)}`;
    const list = peers.get(key) ?? [];
    list.push(t);
    peers.set(key, list);
  }
  return [...peers.values()];
}

/** Returns the function that names a fold: by its kind, or by its steps' names if kinds do not tell the workflow's steps apart. */
function foldNamer(steps: Task[]): (members: Task[]) => string {
  const hasKinds = new Set(steps.map((t) => t.kind)).size > 1;
  const prefix = commonPrefix(steps.map(nameOf));
  return (members) => {
    const first = members[0] as Task;
    const stem = stemOf(members.map(nameOf));
    return (hasKinds && first.kind) || stem.length <= prefix.length ? kindOf(first) : stem;
  };
}

/** Groups the matches and their direct neighbors. If there are more than limit groups, the least important steps are left out. */
export function groupSteps(steps: Task[], matches: Task[], limit: number): Group[] {
  const around = stepsAround(steps, matches);
  const matching = new Set(matches.map((t) => t.id));
  const nameFold = foldNamer(steps);
  const groupOf = new Map<string, Group>();
  for (const peers of peersOf(steps)) {
    // A match must not disappear among its neighbors.
    for (const matched of [true, false]) {
      const members = peers.filter((t) => around.has(t.id) && matching.has(t.id) === matched);
      const folds = around.size > maxUnfolded && members.length >= minFolded;
      const fold = folds && { id: `${matched ? "fold" : "near"}-${peers[0]?.id}`, name: nameFold(members), steps: members, matched };
      for (const t of members) groupOf.set(t.id, fold || { id: t.id, name: nameOf(t), steps: [t], matched });
    }
  }
  const byImportance = new Set([...around].flatMap((id) => groupOf.get(id) ?? []));
  const drawn = new Set([...byImportance].slice(0, limit));
  const inOrder = new Set(steps.flatMap((t) => groupOf.get(t.id) ?? []));
  return [...inOrder].filter((group) => drawn.has(group));
}

/** Returns the steps of a group that get a node of their own. Failed steps come first, and are also shown while their fold is collapsed. */
export function shownSteps(group: Group, expanded: boolean): Task[] {
  if (!isFold(group)) return group.steps;
  const failed = group.steps.filter(isRootFailure);
  return expanded ? [...failed, ...group.steps.filter((t) => !isRootFailure(t))] : failed.slice(0, maxFailures);
}

/** The number of a fold's steps in one state. */
export interface Tally {
  /** The state that gives it a color. */
  tone: string;
  text: string;
  count: number;
}

function statusOf(t: Task): Omit<Tally, "count"> {
  if (t.state === "dead_letter") return { tone: t.state, text: isRootFailure(t) ? "failed" : "not run" };
  if (isRetrying(t)) return { tone: "failed", text: "retrying" };
  return { tone: t.state, text: word(t.state).toLowerCase() };
}

const worstFirst = ["failed", "not run", "retrying", "cancelled", "running", "pending", "scheduled", "blocked", "completed"];

/** Counts steps by state. Steps that wait after a failed attempt are counted separately, so that they do not look healthy. */
export function tally(steps: Task[]): Tally[] {
  const tallies = new Map<string, Tally>();
  for (const status of steps.map(statusOf)) tallies.set(status.text, { ...status, count: (tallies.get(status.text)?.count ?? 0) + 1 });
  return [...tallies.values()].sort((a, b) => worstFirst.indexOf(a.text) - worstFirst.indexOf(b.text));
}
