// The dialog that enqueues a new task or a copy, or edits a task and retries it.

import { get, post } from "./api";
import { finished } from "./filter";
import { nameText, readName } from "./name";
import { aboutPayload, editedPayload, payloadText } from "./payload-text";
import { go, href } from "./route";
import type { Task } from "./schema";
import { useDependents } from "./task/dependents";
import { GiveUpAndCostFields } from "./task/option-fields";
import { onlyResult } from "./task/result";
import { GuardWarning, useRetryGuard } from "./task/retry-guard";
import { requireAsShown } from "./task/shown";
import { taskOptions } from "./task-options";
import { Form, show } from "./ui/dialog";
import { numberText, optionalNumber } from "./ui/draft";
import { useEdit } from "./ui/edit";
import { NumberField, TextField } from "./ui/field";
import { note } from "./ui/notes";

type Use = "new" | "like" | "correct";

const titles: Record<Use, [title: string, action: string]> = {
  new: ["Enqueue a task", "Enqueue"],
  like: ["Enqueue a copy", "Enqueue"],
  correct: ["Edit and run again", "Run again"],
};

export const newTask = (queue = "") => show((close) => <TaskForm use="new" queue={queue} close={close} />);
export const taskLike = (task: Task) => show((close) => <TaskForm use="like" task={task} close={close} />);
export const correctTask = (task: Task) => show((close) => <TaskForm use="correct" task={task} close={close} />);

const fieldsOf = (task: Task | undefined, queue: string) => ({
  name: task?.id ?? "",
  queue: task ? task.origin_queue || task.queue : queue,
  kind: nameText(task?.kind ?? ""),
  payload: payloadText(task?.payload ?? ""),
  priority: String(task?.priority ?? 5),
  timeout: numberText(task?.timeout_seconds),
  delay: "",
  uniqueKey: nameText(task?.unique_key ?? ""),
  giveUp: numberText(task?.give_up_after_seconds),
  cost: numberText(task?.cost),
});

/** The settings that can be changed in an existing task. */
const settingsOf = (f: ReturnType<typeof fieldsOf>, task: Task | undefined) => ({
  queue: readName(f.queue),
  payload: editedPayload(task?.payload ?? "", f.payload),
  priority: Number(f.priority),
  timeout_seconds: Number(f.timeout),
});

function TaskForm({ use, task, queue = "", close }: { use: Use; task?: Task; queue?: string; close: () => void }) {
  const { stored, values, bind, changes, inDoubt, save } = useEdit(task, {
    what: "task",
    read: async (id) => (await get("tasks/{id}", { id })).task,
    fieldsOf: (t) => fieldsOf(t, queue),
    settingsOf,
  });
  const [title, action] = titles[use];
  const { anyway, reason, guarded } = useRetryGuard({ corrects: true });
  const dependents = useDependents(use === "correct" && task ? [task] : []);
  const stays = Boolean(task && !finished(task.state)); // a live task is changed in place
  const unedited = use === "correct" && Object.keys(changes).length === 0;

  const correct = (task: Task, request: string) => {
    const write = async (changes: object) => {
      if (!inDoubt) await requireAsShown(stored ?? task, request); // the form's own attempt may have changed the state
      const corrections = [{ id: task.id, ...changes }];
      const result = await guarded(task, (guard) => post("tasks:correct", { corrections, request_id: request, ...guard }).then(onlyResult));
      await dependents.retry(request);
      return { id: result?.new_id };
    };
    return save(write, ({ id }) => (id === task.id ? "Saved and retried" : "Enqueued a new task"));
  };
  const enqueue = async (request: string) => {
    const unique_key = readName(values.uniqueKey);
    const made = {
      ...(task && Object.fromEntries(taskOptions.map((name) => [name, task[name]]))),
      ...settingsOf(values, task),
      kind: readName(values.kind),
      delay_seconds: Number(values.delay),
      give_up_after_seconds: optionalNumber(values.giveUp),
      cost: optionalNumber(values.cost),
      unique_key,
      ...(!unique_key && { unique_window_seconds: 0 }),
    };
    const result = onlyResult(await post("tasks", { tasks: [made], request_id: request }));
    if (result?.existing) throw new Error(`unique_key is held by task ${result.task_id}, so nothing was enqueued.`);
    note("Enqueued");
    return { id: result?.task_id };
  };
  const run = async (request: string) => {
    const next = await (use === "correct" && task ? correct(task, request) : enqueue(request));
    if (next?.id) go(href(["tasks", next.id]));
  };

  return (
    <Form
      title={title}
      action={anyway ? "Run anyway" : action}
      danger={anyway}
      blocked={unedited || dependents.loading}
      close={close}
      run={run}
    >
      {anyway && task && <GuardWarning task={task} reason={reason} />}
      <div class="columns">
        <TextField label="Queue" name="queue" required {...bind("queue")} />
        <TextField label="Kind" name="kind" disabled={use === "correct"} {...bind("kind")} />
      </div>
      <TextField label="Payload" name="payload" hint={aboutPayload(task?.payload ?? "", values.payload)} rows={10} {...bind("payload")} />
      <div class="columns">
        <NumberField label="Priority" name="priority" hint="0 to 9; 9 runs first" required zero {...bind("priority")} />
        <NumberField label="Timeout (seconds)" name="timeout_seconds" hint="Default: the queue's setting" fractions {...bind("timeout")} />
        {use !== "correct" && <NumberField label="Delay (seconds)" name="delay_seconds" fractions zero {...bind("delay")} />}
      </div>
      {use !== "correct" && <GiveUpAndCostFields bind={bind} />}
      {use === "correct" && (
        <p class="faint">
          {stays
            ? "The task keeps its ID, dependencies, keys and other options."
            : "This task has finished, and stays in the history. A new task does its work again, including its side effects."}
        </p>
      )}
      {dependents.offer}
      {unedited && <p>Change a field first. To run the task unchanged, close this dialog and retry it.</p>}
      {use === "like" && task?.unique_key && (
        <TextField
          label="Unique key"
          name="unique_key"
          hint="Change or clear it if the original task still holds the key"
          {...bind("uniqueKey")}
        />
      )}
      {use === "like" && <p class="faint">Options are copied. The run time, expiry, dependencies, workflow and batch are not.</p>}
    </Form>
  );
}
