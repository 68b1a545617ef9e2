import type { State } from "../info.js";
import { withoutValues } from "./omitted-values.js";
import type { ApiNewTask, Stored } from "./records.js";
import { invalid, notFound } from "./refusals.js";
import type { Route } from "./router.js";

/** The test client, as its workflows see it. */
interface WorkflowHost {
  find(id: string): Stored | undefined;
  /** Throws unless a task can be added as a new one. */
  admit(task: ApiNewTask): void;
  add(task: ApiNewTask): Stored;
}

/** The reasons for which a step can end in a workflow that completes. */
const PLANNED_ENDS = ["", "not_needed", "dependency_failed"];

/** The workflows of the test client. */
export class Workflows {
  readonly routes: Route[] = [
    {
      pattern: "POST /workflows",
      fields: "name tasks",
      answer: ({ body }) => this.#enqueue(body.name as string, body.tasks as ApiNewTask[]),
    },
    { pattern: "GET /workflows/*", fields: "with_tasks", answer: ({ name }) => this.#get(name) },
  ];

  /** A workflow has the ID of its first task. Its steps include those that were deleted. */
  readonly #byId = new Map<string, { name: string; steps: Stored[] }>();

  constructor(private readonly host: WorkflowHost) {}

  clear(): void {
    this.#byId.clear();
  }

  #enqueue(name: string, tasks: ApiNewTask[]): object {
    this.#admit(tasks);

    const byRef = new Map<string, Stored>();
    for (const task of parentsFirst(tasks)) {
      const dependencies = (task.dependencies ?? []).map(({ task_id, ref = "", when }) => ({
        task_id: task_id ?? byRef.get(ref)?.id ?? "",
        when,
      }));
      byRef.set(task.ref ?? "", this.host.add({ ...task, dependencies }));
    }

    const steps = [...byRef.values()];
    const id = steps[0]?.id ?? "";
    for (const step of steps) step.workflow_id = id;
    this.#byId.set(id, { name, steps });
    return { workflow_id: id, task_ids: Object.fromEntries(byRef.entries().map(([ref, step]) => [ref, step.id])) };
  }

  /** Throws unless all tasks can be added. */
  #admit(tasks: ApiNewTask[]): void {
    const keys = new Set<string>();
    for (const task of tasks) {
      if (task.unique_mode === "debounce") throw invalid("unique_mode debounce is not allowed in a workflow");
      this.host.admit(task);

      const key = JSON.stringify([task.queue, task.unique_key]);
      if (task.unique_key && keys.has(key)) throw invalid(`two tasks have the unique key ${task.unique_key}`);
      keys.add(key);
    }
  }

  #get(id: string): object {
    const workflow = this.#byId.get(id);
    if (!workflow) throw notFound(`there is no workflow ${id}`, "no_such_workflow");

    const { name, steps } = workflow;
    const counts = countsOf(steps);
    return {
      workflow: { id, name, state: stateOf(steps, counts), tasks: steps.length, counts },
      tasks: steps.filter((step) => this.host.find(step.id)).map(withoutValues),
    };
  }
}

type Counts = Record<"waiting" | "running" | "completed" | "cancelled" | "dead_letter" | "deleted", number>;

function countsOf(steps: Stored[]): Counts {
  const count = (...states: State[]): number => steps.filter((step) => states.includes(step.state)).length;
  const deleted = steps.filter((step) => step.reason === "deleted").length;
  return {
    waiting: count("scheduled", "blocked", "pending"),
    running: count("running"),
    completed: count("completed"),
    cancelled: count("cancelled") - deleted,
    dead_letter: count("dead_letter"),
    deleted,
  };
}

function stateOf(steps: Stored[], counts: Counts): string {
  if (counts.waiting + counts.running > 0) return "running";
  if (counts.dead_letter > 0) return "failed";

  const isWhole = steps.every((step) => PLANNED_ENDS.includes(step.reason));
  return isWhole && counts.completed > 0 ? "completed" : "cancelled";
}

/** A task in the graph. `waitsFor` has the names of the parents that have not been placed. */
interface Node {
  task: ApiNewTask;
  depth: number;
  waitsFor: Set<string>;
}

/** Sorts the tasks of a workflow by the length of their longest chain of dependencies, with Kahn's algorithm. */
function parentsFirst(tasks: ApiNewTask[]): ApiNewTask[] {
  const nodes = tasks.map((task): Node => {
    const parents = task.dependencies?.flatMap(({ ref }) => ref || []);
    return { task, depth: 0, waitsFor: new Set(parents) };
  });
  const dependents = new Map<string, Node[]>();
  for (const node of nodes) {
    for (const ref of node.waitsFor) dependents.getOrInsert(ref, []).push(node);
  }

  // The loop also visits what it adds.
  const placed = nodes.filter(({ waitsFor }) => waitsFor.size === 0);
  for (const { task, depth } of placed) {
    const ref = task.ref ?? "";
    for (const next of dependents.get(ref) ?? []) {
      next.depth = depth + 1;
      const wasWaiting = next.waitsFor.delete(ref);
      if (wasWaiting && next.waitsFor.size === 0) placed.push(next);
    }
  }

  const stuck = nodes.filter(({ waitsFor }) => waitsFor.size > 0).map(({ task }) => task.ref);
  if (stuck.length > 0) throw invalid(`the tasks ${stuck.join(", ")} have a circular or missing dependency`);
  return nodes.sort((a, b) => a.depth - b.depth).map(({ task }) => task);
}
