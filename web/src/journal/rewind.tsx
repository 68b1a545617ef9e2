// The confirmation of "Retry from this step", which can also retry only that step.

import { useState } from "preact/hooks";
import { post } from "../api";
import { finished } from "../filter";
import { plural } from "../format";
import { toFailure } from "../http";
import { go, href } from "../route";
import type { JournalEntry, Task } from "../schema";
import { useDependents } from "../task/dependents";
import { GuardWarning, useRetryGuard } from "../task/retry-guard";
import { requireAsShown } from "../task/shown";
import { Form, show } from "../ui/dialog";
import { listNames, planRewind } from "./entries";

export const retryFromStep = (task: Task, entries: JournalEntry[], name: string) =>
  show((close) => <RetryForm task={task} entries={entries} name={name} close={close} />);

function RetryForm({ task, entries, name, close }: { task: Task; entries: JournalEntry[]; name: string; close: () => void }) {
  const [only, setOnly] = useState(false);
  const [signals, setSignals] = useState<SignalRule>();
  const [refused, setRefused] = useState(false); // a signal has arrived since the dialog opened
  const { removed, laterSignals, unfinishedChildren, retriesChild } = planRewind(entries, name, only, signals === "discard");
  const hasSignals = laterSignals.length > 0 || refused;
  const lost = `${plural(removed.length, "entry", "entries")}: ${listNames(removed)}`;
  const ended = finished(task.state);
  const { anyway, reason, guarded } = useRetryGuard();
  const dependents = useDependents([task]);
  const run = async (request_id: string) => {
    await requireAsShown(task, request_id);
    const request = { task_id: task.id, name, only, signals, request_id };
    const { task_id } = await guarded(task, (guard) => post("tasks/{task_id}:rewind", { ...request, ...guard })).catch((e) => {
      if (toFailure(e).reason === "signal_received") setRefused(true);
      throw e;
    });
    await dependents.retry(request_id);
    if (task_id !== task.id) go(href(["tasks", task_id]));
    return task_id;
  };
  return (
    <Form
      title={only ? "Retry only this step?" : "Retry from this step?"}
      action={anyway ? "Run anyway" : "Retry"}
      danger
      blocked={(hasSignals && !signals) || dependents.loading}
      done={(id) => (id === task.id ? "Retried the task" : "Enqueued a new task")}
      run={run}
      close={close}
    >
      {anyway && <GuardWarning task={task} reason={reason} />}
      <label class="check">
        <input type="checkbox" checked={only} onChange={(e) => setOnly(e.currentTarget.checked)} />
        <span>
          Retry only this step
          <small>Later steps keep their results and do not run again.</small>
        </span>
      </label>
      {hasSignals && <SignalChoice of={laterSignals} chosen={signals} choose={setSignals} />}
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
      {dependents.offer}
    </Form>
  );
}

const signalRules = [
  { rule: "discard", label: "Discard them", hint: "The task waits for new ones. Choose this for an approval of the old result." },
  { rule: "keep", label: "Keep them", hint: "The task receives them again. Choose this for a webhook that is not sent again." },
] as const;

type SignalRule = (typeof signalRules)[number]["rule"];

function SignalChoice({ of, chosen, choose }: { of: JournalEntry[]; chosen?: SignalRule; choose: (rule: SignalRule) => void }) {
  const distinct = [...new Map(of.map((e) => [e.name, e])).values()];
  return (
    <div role="radiogroup" aria-labelledby="later-signals">
      <p id="later-signals" class="wrap">
        <b>The task received signals after this step{of.length > 0 && `: ${listNames(distinct)}`}.</b>
      </p>
      {signalRules.map(({ rule, label, hint }) => (
        <label key={rule} class="check">
          <input type="radio" name="signals" checked={chosen === rule} onChange={() => choose(rule)} />
          <span>
            {label}
            <small>{hint}</small>
          </span>
        </label>
      ))}
    </div>
  );
}
