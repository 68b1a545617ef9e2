import { fromApi, part, query, requiredPart } from "./api.js";
import type { ApiClient } from "./api-client.js";
import { type ApiTask, taskInfo } from "./api-task.js";
import type { CallOptions } from "./call.js";
import { type Encoding, encodeTask } from "./enqueue/encode.js";
import { withLease } from "./enqueue/follow-ups.js";
import type { TaskInfo } from "./info.js";
import type { NewTask } from "./task.js";
import { callOptions, checkNone, checkRequest, severalTasksCheck } from "./unknown-options.js";

const checkEnqueue = severalTasksCheck("workflows.enqueue");

/** The tasks of a workflow by name. Their options `after`, `afterFailure` and `afterEnd` define the dependencies. */
export type Graph = Readonly<Record<string, NewTask>>;

/** The IDs of an enqueued workflow. */
export interface GraphReceipt<Name extends string = string> {
  workflowId: string;
  /** The task IDs by name. */
  taskIds: Record<Name, string>;
}

/** A snapshot of a workflow, with its task counts by state. */
export interface WorkflowInfo {
  id: string;
  name?: string;
  /** `failed` means that all tasks have finished and some are dead letters. */
  state: "running" | "completed" | "failed" | "cancelled";
  tasks: number;
  counts: {
    waiting: number;
    running: number;
    completed: number;
    cancelled: number;
    deadLetter: number;
    deleted: number;
  };
  createdAt: Date;
  endedAt?: Date;
  cancelling: boolean;
}

/** Manages graphs of dependent tasks. */
export class Workflows {
  constructor(private readonly client: ApiClient) {}

  /** Enqueues a graph atomically. */
  async enqueue<G extends Graph>(
    name: string,
    graph: G,
    options: CallOptions = {},
  ): Promise<GraphReceipt<keyof G & string>> {
    checkEnqueue(options);
    const tasks = await encodeGraph(this.client.encoding, graph, options);
    type Answer = { workflow_id: string; task_ids: Record<keyof G & string, string> };
    const body = { name, tasks: tasks.map(withLease) };
    const answer = await this.client.change<Answer>("POST", "/workflows", body, callOptions(options));
    return { workflowId: answer.workflow_id, taskIds: answer.task_ids };
  }

  async get(id: string, ...unused: []): Promise<WorkflowInfo> {
    checkNone("workflows.get", unused);
    return fromApi(
      (await this.client.call<{ workflow: object }>("GET", `/workflows/${part(id)}`)).workflow,
    ) as unknown as WorkflowInfo;
  }

  /** Returns its tasks, parents before children, without payloads and results. */
  async tasks(id: string, ...unused: []): Promise<TaskInfo[]> {
    checkNone("workflows.tasks", unused);
    const { tasks } = await this.client.call<{ tasks: ApiTask[] }>(
      "GET",
      `/workflows/${part(id)}${query({ with_tasks: true })}`,
    );
    return Promise.all(tasks.map((t) => taskInfo(this.client.codec, t, { omitsValues: true })));
  }

  /** Iterates over all workflows, newest first. */
  async *list(...unused: []): AsyncGenerator<WorkflowInfo, void, undefined> {
    checkNone("workflows.list", unused);
    for await (const page of this.client.pages<{ workflows: object[] }>("/workflows", {})) {
      yield* page.workflows.map((w) => fromApi(w) as unknown as WorkflowInfo);
    }
  }

  /** Cancels the unfinished tasks and dead letters, dependents first, and returns their number. */
  async cancel(id: string, options: CallOptions = {}): Promise<number> {
    checkRequest("workflows.cancel", options);
    return (
      await this.client.change<{ tasks: number }>(
        "POST",
        `/workflows/${requiredPart("the workflow", id)}:cancel`,
        {},
        options,
      )
    ).tasks;
  }
}

/** Converts a graph to the API's tasks. */
export function encodeGraph(encoding: Encoding, graph: Graph, call?: CallOptions): Promise<object[]> {
  const tasks = Object.entries(graph).map(async ([ref, task]) => ({
    ref,
    ...(await encodeTask(encoding, task, call)),
  }));
  return Promise.all(tasks);
}
