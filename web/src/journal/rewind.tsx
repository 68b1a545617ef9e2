// The confirmation of "Retry from this step", which can also retry only that step.

import { useState } from "preact/hooks";
import { post } from "../api";
import { finished } from "../filter";
import { plural } from "../format";
import { go, href } from "../route";
import type { JournalEntry, Task } from "../schema";
import { DependencyWarning, useRetryGuard } from "../task/retry-guard";
import { Form, show } from "../ui/dialog";
import { listNames, planRewind } from "./entries";

export const retryFromStep = (task: Task, entries: JournalEntry[], name: string) =>
  show((close) => <RetryForm task={task} entries={entries} name={name} close={close} />);

function RetryForm({ task, entries, name, close }: { task: Task; entries: JournalEntry[]; name: string; close: () => void }) {
  const [only, setOnly] = useState(false);
  const { removed, keptSignals, unfinishedChildren, retriesChild } = planRewind(entries, name, only);
  const lost = `${plural(removed.length, "entry", "entries")}: ${listNames(removed)}`;
  const ended = finished(task.state);
  const { anyway, guarded } = useRetryGuard();
  const run = async (request_id: string) => {
    const request = { task_id: task.id, name, only, request_id };
    const { task_id } = await guarded(task, (guard) => post("tasks/{task_id}:rewind", { ...request, ...guard }));
    if (task_id !== task.id) go(href(["tasks", task_id]));
  };
  return (
    <Form
      title={only ? "Retry only this step?" : "Retry from this step?"}
      action={anyway ? "Run anyway" : "Retry"}
      danger
      done={ended ? "Enqueued a new task" : "Retried the task"}
      run={run}
      close={close}
    >
      {anyway && <DependencyWarning task={task} />}
      <label class="check">
        <input type="checkbox" checked={only} onChange={(e) => setOnly(e.currentTarget.checked)} />
        <span>
          Retry only this step
          <small>Later steps keep their results and do not run again.</small>
        </span>
      </label>
      {ended ? (
        <p class="wrap">
          A new task is enqueued, with a new ID. It gets this task's journal, except for {lost}. The task repeats this work, including its
          side effects. A step keeps its idempotency key only if its name stays the same.
        </p>
      ) : retriesChild ? (
        <p class="wrap">The failed child “{name}” is retried. If it has completed since, the task takes its result.</p>
      ) : (
        <p class="wrap">
          This permanently removes {lost}
          {!only && ", and any that the task adds in the meantime"}. The task repeats this work, including its side effects.
        </p>
      )}
      {unfinishedChildren > 0 && <p>{plural(unfinishedChildren, "unfinished child", "unfinished children")} will be cancelled.</p>}
      {keptSignals.length > 0 && <p class="wrap">Signals that have arrived are kept: {listNames(keptSignals)}.</p>}
    </Form>
  );
}
