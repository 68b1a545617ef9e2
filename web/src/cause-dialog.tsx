// The dialogs that change the dead letters of a cause. A cause covers errors that differ in numbers and names, such as "exit status 2"
// and "exit status 137", so they list all of its errors.

import { useState } from "preact/hooks";
import { requestID } from "./api";
import { Choice } from "./bulk/choice";
import { EditTasks } from "./bulk/edit";
import { schedulesOf } from "./cause-schedules";
import { CauseOrigins } from "./cause-variants";
import { type Filter, filterURL, type SearchParams, searchParams, selection } from "./filter";
import { count, died, plural, quote } from "./format";
import { Operate } from "./operate";
import { usePoll } from "./query";
import type { DeadLetterGroup, Task } from "./schema";
import { DependentsStay, isDeadStep } from "./task/dependents";
import { searchAll } from "./task-search";
import type { Range } from "./time-range";
import { Problem } from "./ui/basics";
import { show } from "./ui/dialog";
import "./cause-dialog.css";

interface Props {
  action: "retry" | "edit" | "delete";
  group: DeadLetterGroup;
  /** Selects the tasks of the cause. */
  filter: Filter;
  range: Range;
}

export const changeCause = (props: Props) => show((close) => <CauseDialog {...props} close={close} />);

/** The reading stops once it has found more different errors than this. */
const maxErrors = 1000;

/** A change can be confirmed once this many tasks have been read. The dialog then says that it is still reading. */
const tasksToAwait = 20_000;

interface Variant {
  text: string;
  /** The expression that selects its tasks. */
  where: string;
  tasks: number;
}

function variantOf({ errors, reason }: Task): Variant {
  const { message = "", summary } = errors.at(-1) ?? {};
  if (summary) return { text: summary, where: `error.contains(${quote(summary.replace(/…$/, ""))})`, tasks: 0 };
  return { text: message || died(reason), where: `error == ${quote(message)}`, tasks: 0 };
}

/** Reads the last errors of all tasks that match, once. The most frequent comes first. */
function useErrors(search: SearchParams) {
  const [key] = useState(requestID);
  const [found, setFound] = useState({ variants: [] as Variant[], read: 0, hasSteps: false });
  const load = async (signal: AbortSignal) => {
    const variants = new Map<string, Variant>();
    let read = 0;
    let hasSteps = false;
    for await (const page of searchAll({ ...search, omit_payload: true }, signal)) {
      for (const variant of page.map(variantOf)) {
        variants.set(variant.text, { ...variant, tasks: (variants.get(variant.text)?.tasks ?? 0) + 1 });
      }
      read += page.length;
      hasSteps ||= page.some((t) => isDeadStep(t) && t.reason !== "dependency_failed");
      setFound({ variants: [...variants.values()].sort((a, b) => b.tasks - a.tasks || a.text.localeCompare(b.text)), read, hasSteps });
      if (variants.size > maxErrors) return "cut";
    }
    return "complete";
  };
  const { data: outcome, error } = usePoll(["errors", key], load, { paused: true });
  return { ...found, outcome, error };
}

function CauseDialog({ action, group, filter: cause, range, close }: Props & { close: () => void }) {
  // A task that dies later could have an error that the dialog has not shown.
  const filter = { ...cause, where: [...cause.where, `finished_at <= timestamp(${quote(group.last_at ?? "")})`] };
  const search = searchParams(filter, range);
  const { variants, read, hasSteps, outcome, error } = useErrors(search);
  const several = variants.length > 1;
  const about = (
    <div class="about-cause">
      {several && <b>{`${outcome === "complete" ? "" : "At least "}${plural(variants.length, "different error")}`}</b>}
      <ul aria-label="Errors" tabIndex={several ? 0 : undefined}>
        {variants.map(({ text, where, tasks }) => (
          <li key={text}>
            <span class="error-text grow">{text}</span>
            {several && (
              <a href={filterURL("dead-letters", { ...cause, state: "", where: [...cause.where, where] })} title="Show only this error">
                {plural(tasks, "task")}
              </a>
            )}
          </li>
        ))}
      </ul>
      {error && <Problem error={error} />}
      {!outcome && !error && <small>Reading the errors: {`${count(read)} of ${plural(group.tasks, "task")}`} so far.</small>}
      {outcome === "cut" && (
        <small>These are the errors of the newest {plural(read, "task")}. The change also covers any older ones.</small>
      )}
      <small>
        {group.queue}
        <CauseOrigins search={searchParams(cause, range)} />
        {[group.kind, schedulesOf(group)].filter(Boolean).map((part) => ` · ${part}`)}
      </small>
      {action === "retry" && hasSteps && <DependentsStay />}
    </div>
  );
  const dialog = { about, waiting: !outcome && read < tasksToAwait, close };
  if (action === "edit") return <EditTasks choice={new Choice(search, true)} {...dialog} />;
  const what = `${group.kind || group.queue} tasks with ${several ? "these errors" : "this error"}`;
  return <Operate action={action} selection={selection(filter, range)} what={what} {...dialog} />;
}
