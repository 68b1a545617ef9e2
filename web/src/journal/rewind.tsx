// The confirmation of "Retry from this step".

import { post } from "../api";
import { finished } from "../filter";
import { plural } from "../format";
import { go, href } from "../route";
import type { JournalEntry, Task } from "../schema";
import { Form, show } from "../ui/dialog";
import { listNames, planRewind } from "./entries";

export function retryFromStep(task: Task, entries: JournalEntry[], name: string) {
  const { removed, keptSignals, unfinishedChildren } = planRewind(entries, name);
  const lost = `${plural(removed.length, "entry", "entries")}: ${listNames(removed)}`;
  const ended = finished(task.state);
  const run = async (request_id: string) => {
    const { task_id } = await post("tasks/{task_id}:rewind", { task_id: task.id, name, request_id });
    if (task_id !== task.id) go(href(["tasks", task_id]));
  };
  show((close) => (
    <Form
      title="Retry from this step?"
      action="Retry"
      danger
      done={ended ? "Enqueued a new task" : "Retried the task"}
      run={run}
      close={close}
    >
      <p class="wrap">
        {ended
          ? `A new task is enqueued, with a new ID and new idempotency keys. It gets this task's journal, except for ${lost}.`
          : `This permanently removes ${lost}, and any that the task adds in the meantime.`}{" "}
        The task repeats this work, including its side effects.
      </p>
      {unfinishedChildren > 0 && <p>{plural(unfinishedChildren, "unfinished child", "unfinished children")} will be cancelled.</p>}
      {keptSignals.length > 0 && <p class="wrap">Signals that have arrived are kept: {listNames(keptSignals)}.</p>}
    </Form>
  ));
}
