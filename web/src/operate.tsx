// The dialog that previews and starts a bulk operation.

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { may } from "./access";
import { post } from "./api";
import { useOpeningTime, withoutArrivals } from "./bulk/arrivals";
import { countGuarded, SkippedByGuard } from "./bulk/forecast";
import { StateCounts } from "./bulk/state-counts";
import { useCounted } from "./counted";
import { count, num, plural } from "./format";
import { useGet } from "./query";
import { go, href } from "./route";
import type { Operation, Selection } from "./schema";
import { jobOf } from "./task/name";
import { TaskState } from "./task/state";
import { Problem } from "./ui/basics";
import { Form, show } from "./ui/dialog";
import { useDraft } from "./ui/draft";
import { NumberField } from "./ui/field";
import "./operate.css";

interface Change {
  action: Operation["action"];
  selection: Selection;
  /** Whether the selection is that of a list, and must leave out the tasks that arrive after the dialog opens. */
  listed?: boolean;
  /** Describes the tasks, after the verb in the title. */
  what: string;
  /** Identifies the tasks further, below the title. */
  about?: ComponentChildren;
  /** Whether `about` is still incomplete, so that the change cannot be confirmed yet. */
  waiting?: boolean;
}

export const verbs = { retry: "Retry", cancel: "Cancel", delete: "Delete" };

/** Ends the name of an operation that the dashboard started for a signed-in user. */
export const startedHere = " (dashboard)";

/** Shortens a user's name so that the name of the operation fits in 128 bytes. */
const clip = (name: string) => name.slice(0, new TextEncoder().encodeInto(name, new Uint8Array(128 - startedHere.length)).read);

export const operate = (change: Change) => show((close) => <Operate {...change} close={close} />);

/** Says why a user who may change only some queues has no buttons for a list of all queues. */
export const ChooseQueue = ({ queue }: { queue: string | undefined }) =>
  !queue && may("StartOperation") && !may("StartOperation", "*") ? <small>To retry or delete them all, filter by one queue.</small> : null;

export function Operate({ action, selection: matching, listed = false, what, about, waiting, close }: Change & { close: () => void }) {
  const opened = useOpeningTime(listed);
  const selection = opened.data ? withoutArrivals(matching, opened.data) : matching;
  const { values, bind } = useDraft({ rate: "" });
  const [canary, setCanary] = useState(true);
  const who = useGet("whoami", {}, { every: 60_000 }).data;
  const { data: n, error = opened.error, counting } = useCounted(action, listed && !opened.data ? null : selection, 60_000);
  const matched = num(n?.matched);
  const changed = matched - countGuarded(n);
  const blocked = n?.complete ? changed === 0 : matched === 0;
  // A partial count is not a lower bound for a retry, because any of its tasks may yet turn out to be skipped.
  const amount = n?.complete ? plural(changed, "task") : action === "retry" ? "the matching tasks" : `at least ${plural(matched, "task")}`;
  const run = async (request_id: string) => {
    const { operation } = await post("operations", {
      action,
      selection,
      name: who?.access_control && who.name ? clip(who.name) + startedHere : "dashboard",
      rate: Number(values.rate),
      expected: n?.complete ? n.matched : "0",
      request_id,
      ...(action === "retry" && canary && (matched > 1 || !n?.complete) && { canary: {} }),
    });
    go(href(["operations", operation.id]));
  };
  return (
    <Form
      title={`${verbs[action]} ${what}`}
      action={blocked ? verbs[action] : `${verbs[action]} ${amount}`}
      danger={action !== "retry"}
      blocked={blocked || waiting}
      close={close}
      run={run}
    >
      {about}
      {error && !n && <Problem error={error} />}
      <div class="preview operation-preview" aria-live="polite">
        {matched === 0 && (n ? counting : !error) && <p class="faint">Counting…</p>}
        {n && matched === 0 && !counting && <p>{n.complete ? "No tasks match." : "The count timed out before it found a match."}</p>}
        {n && matched > 0 && (
          <>
            <StateCounts of={n.states} />
            <p>
              {!n.complete && "At least "}
              <b>{count(matched)}</b> {matched === 1 ? "task matches" : "tasks match"}
              {counting && " (still counting)"}, such as:
            </p>
            <ul>
              {n.examples.slice(0, 3).map((t) => (
                <li key={t.id}>
                  <code>{t.id}</code>{" "}
                  <span class="grow long unbroken">
                    {t.queue} {jobOf(t) && `· ${jobOf(t)}`}
                  </span>{" "}
                  <TaskState task={t} />
                </li>
              ))}
            </ul>
          </>
        )}
      </div>
      <SkippedByGuard of={n} />
      {listed && <p>Tasks that arrive while this dialog is open are left out.</p>}
      {action === "retry" && !selection.states?.length && <p>Delayed tasks that have never failed are left out.</p>}
      {action === "retry" && selection.states?.includes("scheduled") && (
        <p>Delayed tasks run now, even if they have never failed. Sleeping runs are left out.</p>
      )}
      {action === "delete" && <p>The tasks and their payloads are deleted permanently.</p>}
      {action === "delete" && !selection.states?.length && <p>Running, completed and cancelled tasks are left out.</p>}
      {action === "cancel" && <p>Workers are told to stop the tasks that are running.</p>}
      {action === "retry" && (
        <label class="check">
          <input type="checkbox" checked={canary} onChange={(e) => setCanary(e.currentTarget.checked)} />
          <span>
            Try a few first
            <small>Retry one task, then 1%. If more than 10% of those fail again, the operation stops.</small>
          </span>
        </label>
      )}
      <NumberField label="Tasks per second" name="rate" hint="Leave empty for no limit." {...bind("rate")} />
    </Form>
  );
}
