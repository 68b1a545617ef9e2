// The dialog that enqueues a new task or a copy, or edits a task and retries it.

import { useState } from "preact/hooks";
import { post } from "./api";
import { finished } from "./filter";
import { aboutPayload, decode, encode } from "./format";
import { numberText } from "./keys/rate";
import { go, href } from "./route";
import type { Task } from "./schema";
import { GiveUpAndCostFields } from "./task/option-fields";
import { DependencyWarning, endedBlocked, guardOne, useGuarded } from "./task/retry-guard";
import { taskOptions } from "./task-options";
import { Form, show } from "./ui/dialog";
import { nameInput, optionalNumber, useDraft } from "./ui/draft";
import { Field } from "./ui/field";
import { indent } from "./viewer/json";

type Use = "new" | "like" | "correct";

const titles: Record<Use, [title: string, action: string]> = {
  new: ["Enqueue a task", "Enqueue"],
  like: ["Enqueue a copy", "Enqueue"],
  correct: ["Edit and run again", "Run again"],
};

export const newTask = (queue = "") => show((close) => <TaskForm use="new" queue={queue} close={close} />);
export const taskLike = (task: Task) => show((close) => <TaskForm use="like" task={task} close={close} />);
export const correctTask = (task: Task) => show((close) => <TaskForm use="correct" task={task} close={close} />);

function TaskForm({ use, task, queue: first = "", close }: { use: Use; task?: Task; queue?: string; close: () => void }) {
  const stored = task ? decode(task.payload) : "";
  const shown = stored === null ? "" : indent(stored);
  const [queue, setQueue] = useState(task ? task.origin_queue || task.queue : first);
  const [kind, setKind] = useState(task?.kind ?? "");
  const [payload, setPayload] = useState(shown);
  const [priority, setPriority] = useState(String(task?.priority ?? 5));
  const [timeout, setTimeout] = useState(task?.timeout_seconds ? String(task.timeout_seconds) : "");
  const [delay, setDelay] = useState("");
  const [uniqueKey, setUniqueKey] = useState(task?.unique_key ?? "");
  const { values, bind } = useDraft({ giveUp: numberText(task?.give_up_after_seconds), cost: numberText(task?.cost) });
  const [title, action] = titles[use];
  const guarded = useGuarded();
  const forces = use === "correct" && task !== undefined && endedBlocked(task);
  const stays = Boolean(task && !finished(task.state)); // a live task is changed in place
  // An unchanged payload is sent byte for byte: without indentation, and even if it is binary.
  const bytes = task && payload === shown ? task.payload : encode(payload);
  // Only changed fields are sent, so that another user's edit is not undone.
  const edits = task && {
    ...(payload !== shown && { payload: bytes }),
    ...(queue !== (task.origin_queue || task.queue) && { queue }),
    ...(Number(priority) !== task.priority && { priority: Number(priority) }),
    ...(Number(timeout) !== task.timeout_seconds && { timeout_seconds: Number(timeout) }),
  };
  const unedited = use === "correct" && Object.keys(edits ?? {}).length === 0;

  const run = async (request: string) => {
    if (use === "correct" && task) {
      const guard = await guardOne(task, guarded);
      const { results } = await post("tasks:correct", { corrections: [{ id: task.id, ...edits }], request_id: request, ...guard });
      open(results[0]?.error, results[0]?.new_id);
      return;
    }
    const made = {
      ...(task && Object.fromEntries(taskOptions.map((name) => [name, task[name]]))),
      queue,
      kind,
      payload: bytes,
      priority: Number(priority),
      timeout_seconds: Number(timeout) || 0,
      delay_seconds: Number(delay) || 0,
      give_up_after_seconds: optionalNumber(values.giveUp),
      cost: optionalNumber(values.cost),
      unique_key: uniqueKey,
      ...(!uniqueKey && { unique_window_seconds: 0 }),
    };
    const { results } = await post("tasks", { tasks: [made], request_id: request });
    open(results[0]?.error, results[0]?.task_id);
  };
  const open = (error: { message: string } | undefined, id: string | undefined) => {
    if (error) throw new Error(error.message);
    if (id) go(href(["tasks", id]));
  };

  return (
    <Form
      title={title}
      action={forces ? "Run anyway" : action}
      danger={forces}
      blocked={unedited}
      close={close}
      run={run}
      done={use !== "correct" ? "Enqueued" : stays ? "Saved and retried" : "Enqueued a new task"}
    >
      {use === "correct" && task && <DependencyWarning task={task} />}
      <div class="columns">
        <Field label="Queue">
          <input {...nameInput} maxLength={128} value={queue} onInput={(e) => setQueue(e.currentTarget.value)} />
        </Field>
        {use === "correct" ? (
          <Field label="Kind">
            <input disabled value={kind} />
          </Field>
        ) : (
          <Field label="Kind">
            <input maxLength={128} autocomplete="off" value={kind} onInput={(e) => setKind(e.currentTarget.value)} />
          </Field>
        )}
      </div>
      <Field
        label="Payload"
        hint={stored === null && !payload ? "The payload is binary. Leave this empty to keep it." : aboutPayload(payload) || undefined}
      >
        <textarea rows={10} spellcheck={false} value={payload} onInput={(e) => setPayload(e.currentTarget.value)} />
      </Field>
      <div class="columns">
        <Field label="Priority" hint="0 to 9; 9 runs first">
          <input type="number" min="0" max="9" required value={priority} onInput={(e) => setPriority(e.currentTarget.value)} />
        </Field>
        <Field label="Timeout (seconds)" hint="Default: the queue's setting">
          <input type="number" min="0" step="any" value={timeout} onInput={(e) => setTimeout(e.currentTarget.value)} />
        </Field>
        {use !== "correct" && (
          <Field label="Delay (seconds)">
            <input type="number" min="0" step="any" value={delay} onInput={(e) => setDelay(e.currentTarget.value)} />
          </Field>
        )}
      </div>
      {use !== "correct" && <GiveUpAndCostFields bind={bind} />}
      {use === "correct" && (
        <p class="faint">
          {stays
            ? "The task keeps its ID, dependencies, keys and other options."
            : "This task has finished, and stays in the history. A new task does its work again, including its side effects."}
        </p>
      )}
      {unedited && <p>Change a field first. To run the task unchanged, close this dialog and retry it.</p>}
      {use === "like" && task?.unique_key && (
        <Field label="Unique key" hint="Change or clear it if the original task still holds the key">
          <input autocomplete="off" value={uniqueKey} onInput={(e) => setUniqueKey(e.currentTarget.value)} />
        </Field>
      )}
      {use === "like" && <p class="faint">Options are copied. The run time, expiry, dependencies, workflow and batch are not.</p>}
    </Form>
  );
}
