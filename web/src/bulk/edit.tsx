// Edits payload fields of many tasks, and optionally retries them.

import type { ComponentChildren } from "preact";
import { useMemo, useState } from "preact/hooks";
import { post } from "../api";
import { count, decode, encode, plural } from "../format";
import type { Task } from "../schema";
import { DependencyRemark, dependencyFailed, endedBlocked, useGuarded } from "../task/retry-guard";
import { show } from "../ui/dialog";
import { Field } from "../ui/field";
import { editPayload, leavesOf, type PayloadEdit, valuesByPath } from "./payload-fields";
import { chunks, editable, loadTarget, parentsFirst, type Step, type Target, unchanged } from "./target";
import { type DialogProps, TargetForm, useTarget } from "./target-form";
import "./edit.css";

export const editTasks = (target: Target, about?: ComponentChildren) =>
  show((close) => <Edit target={target} about={about} close={close} />);

const maxFields = 30;

function parse(task: Task) {
  const text = decode(task.payload) ?? "";
  return { task, text, leaves: leavesOf(text) };
}

const changes = (parsed: ReturnType<typeof parse>[], edit: PayloadEdit) =>
  parsed.map((p) => ({ ...p, edited: editPayload(p.text, edit, p.leaves) })).filter((p) => p.edited !== p.text);

function Edit(dialog: DialogProps) {
  const { target } = dialog;
  const loaded = useTarget(target, editable, true);
  const parsed = useMemo(() => (loaded.data ?? []).map(parse), [loaded.data]);
  const fields = useMemo(() => [...valuesByPath(parsed.map((p) => p.leaves))], [parsed]);
  const [edit, setEdit] = useState<PayloadEdit>({ values: new Map() });
  const [fieldFilter, setFieldFilter] = useState("");
  const [choice, choose] = useState<boolean>();
  const retry = choice ?? (parsed.length > 0 && parsed.every((p) => p.task.state === "dead_letter"));
  // As in the CLI, a filter does not run a task whose dependency has failed.
  const runnable = (p: { task: Task }) => !retry || "tasks" in target || !dependencyFailed(p.task);
  const guarded = useGuarded();
  const changed = useMemo(() => changes(parsed.filter(runnable), edit), [parsed, edit, retry]);

  const plan = async (shown: Task[]): Promise<Step[]> => {
    // The tasks are read again, so that the edit keeps what others have changed since the dialog opened.
    const current = unchanged(shown, await loadTarget(target, { states: editable, payloads: true }));
    const all = changes(parentsFirst(current).map(parse), edit).map((p) => ({ id: p.task.id, payload: encode(p.edited) }));
    const guard = retry && guarded && { keep_dependencies: true, unfinished_only: true };
    return chunks(all, (c) => c.payload.length).map(
      (corrections) => (request_id) => post(retry ? "tasks:correct" : "tasks:edit", { corrections, request_id, ...guard }),
    );
  };
  const setValue = (path: string, value: string | undefined) => {
    const values = new Map(edit.values);
    if (value === undefined) values.delete(path);
    else values.set(path, value);
    setEdit({ ...edit, values });
  };
  const { added = { name: "", value: "" } } = edit;
  const [example] = changed;
  const skipped = parsed.filter((p) => !runnable(p)).length;
  const unaffected = parsed.length - skipped - changed.length;
  const unreadable = parsed.filter((p) => p.leaves.length === 0).length;
  return (
    <TargetForm
      {...dialog}
      title="Edit payloads"
      verb={retry ? "Edit and retry" : "Edit"}
      done={retry ? "Edited and retried" : "Edited"}
      loaded={loaded}
      tasks={changed.map((p) => p.task)}
      plan={plan}
    >
      {unreadable > 0 && (
        <p>
          {plural(unreadable, "payload is", "payloads are")} encrypted or not JSON, and cannot be edited here. For encrypted payloads, use{" "}
          <code>rowlock dlq retry --edit</code>.
        </p>
      )}
      {fields.length > maxFields && (
        <Field label="Find a field" hint={`The payloads have ${count(fields.length)} fields; up to ${maxFields} are shown.`}>
          <input type="search" value={fieldFilter} onInput={(e) => setFieldFilter(e.currentTarget.value)} />
        </Field>
      )}
      <div class="payload-fields">
        {fields
          .filter(([path]) => path.includes(fieldFilter) || edit.values.has(path))
          .slice(0, maxFields)
          .map(([path, values]) => {
            const [first = ""] = values;
            const varies = values.size > 1;
            return (
              <Field key={path} label={path}>
                <input
                  class={edit.values.has(path) ? "code changed" : "code"}
                  placeholder={varies ? `${count(values.size)} different values, such as ${first.slice(0, 40)}` : ""}
                  value={edit.values.get(path) ?? (varies ? "" : first)}
                  onInput={({ currentTarget: { value } }) => setValue(path, value === (varies ? "" : first) ? undefined : value)}
                />
              </Field>
            );
          })}
      </div>
      {fields.length > 0 && (
        <details class="add-field">
          <summary>Add a field</summary>
          <Field label="Field name" hint="It is added to the payloads that lack it.">
            <input
              class="code"
              value={added.name}
              onInput={(e) => setEdit({ ...edit, added: { ...added, name: e.currentTarget.value } })}
            />
          </Field>
          <Field label="Field value" hint="JSON, or text.">
            <input
              class="code"
              value={added.value}
              onInput={(e) => setEdit({ ...edit, added: { ...added, value: e.currentTarget.value } })}
            />
          </Field>
        </details>
      )}
      {example ? (
        <dl class="edit-example">
          <dt>Before</dt>
          <dd class="code">{example.text.slice(0, 400)}</dd>
          <dt>After</dt>
          <dd class="code">{example.edited.slice(0, 400)}</dd>
        </dl>
      ) : (
        fields.length > 0 && <p class="faint">Change a field to set it in every payload that has it.</p>
      )}
      {skipped > 0 && (
        <p>
          <b>{plural(skipped, "task is", "tasks are")} left out</b> because a dependency failed. To edit such tasks, clear “Run the tasks
          now”, and retry them afterwards.
        </p>
      )}
      {example && unaffected > 0 && <p>{plural(unaffected, "task is", "tasks are")} left out because the edit changes nothing.</p>}
      {retry && changed.some((p) => endedBlocked(p.task)) && <DependencyRemark guarded={guarded} />}
      <label class="check">
        <input type="checkbox" checked={retry} onChange={(e) => choose(e.currentTarget.checked)} />
        <span>
          Run the tasks now
          <small>Otherwise each task keeps its state and run time. The previous payload is not kept.</small>
        </span>
      </label>
    </TargetForm>
  );
}
