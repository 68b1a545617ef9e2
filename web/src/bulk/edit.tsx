// Edits payload fields of many tasks, and optionally retries them.

import { useMemo, useState } from "preact/hooks";
import { post } from "../api";
import { count, decodeExactly, encode, plural } from "../format";
import type { Task } from "../schema";
import { keepsWaiting } from "../task/retry-guard";
import { show } from "../ui/dialog";
import { Field } from "../ui/field";
import { isJSON } from "../viewer/json";
import { EditPreview } from "./edit-preview";
import {
  editedJSON,
  fieldsOf,
  leavesOf,
  type PayloadEdit,
  type PayloadField,
  replace,
  replacementsOf,
  typeChange,
  typedJSON,
} from "./payload-fields";
import type { Step } from "./run";
import { editable, inChunks, loadTarget, parentsFirst, type Target, unchanged } from "./target";
import { type DialogProps, TargetForm, useTarget } from "./target-form";
import { ValueInput } from "./value-input";
import "./edit.css";

export const editTasks = (target: Target) => show((close) => <EditTasks target={target} close={close} />);

const maxFields = 30;

/** A payload that is text but not JSON is edited as if it were one JSON string. */
function parse(task: Task) {
  const stored = decodeExactly(task.payload);
  const isPlain = stored !== null && !task.redacted && !isJSON(stored.replace(/^\ufeff/, ""));
  const text = isPlain ? JSON.stringify(stored) : (stored ?? "");
  return { task, text, isPlain, leaves: isPlain ? [{ path: "Whole payload", offset: 0, json: text }] : leavesOf(text) };
}

type Parsed = ReturnType<typeof parse>;

const changes = (parsed: Parsed[], edit: PayloadEdit) =>
  parsed.map((p) => ({ ...p, replacements: replacementsOf(p.text, edit, p.leaves) })).filter((p) => p.replacements.length > 0);

/** Throws if the edit would undo a change that someone has made to the same field of a task. */
function checkConflicts(shown: Parsed[], current: Parsed[], edit: PayloadEdit) {
  const shownLeaves = new Map(shown.map((p) => [p.task.id, p.leaves]));
  for (const { task, leaves } of current) {
    for (const path of edit.values.keys()) {
      const before = shownLeaves.get(task.id)?.findLast((leaf) => leaf.path === path);
      const now = leaves.findLast((leaf) => leaf.path === path);
      // A value that is already stored, as after a lost response, undoes nothing.
      if (now?.json === before?.json || now?.json === (before && editedJSON(before, edit))) continue;
      throw new Error(
        `Field ${path} of task ${task.id} has changed since you opened the dialog, so nothing was saved. Cancel and open it again.`,
      );
    }
  }
}

export function EditTasks(dialog: DialogProps) {
  const { target } = dialog;
  const loaded = useTarget(target, { states: editable, payloads: true });
  const parsed = useMemo(() => (loaded.data ?? []).map(parse), [loaded.data]);
  const fields = useMemo(() => fieldsOf(parsed.map((p) => p.leaves)), [parsed]);
  const [typed, setTyped] = useState(new Map<string, string>());
  const [added, setAdded] = useState({ name: "", value: "" });
  const edit = useMemo(() => {
    const values = new Map<string, string>();
    for (const field of fields) {
      const text = typed.get(field.path);
      const json = text === undefined ? undefined : typedJSON(field, text);
      if (json !== undefined) values.set(field.path, json);
    }
    return { values, added };
  }, [fields, typed, added]);
  const [fieldFilter, setFieldFilter] = useState("");
  const [choice, choose] = useState<boolean>();
  const retry = choice ?? (parsed.length > 0 && parsed.every((p) => p.task.state === "dead_letter"));
  const changed = useMemo(() => changes(parsed, edit), [parsed, edit]);

  const plan = async (shown: Task[], signal: AbortSignal): Promise<Step[]> => {
    // The tasks are read again, so that the edit keeps what others have changed since the dialog opened.
    const current = parentsFirst(unchanged(shown, await loadTarget(target, loaded.reading, signal))).map(parse);
    checkConflicts(parsed, current, edit);
    const all = changes(current, edit).map((p) => {
      const edited = replace(p.text, p.replacements);
      return { ...p.task, payload: encode(p.isPlain ? JSON.parse(edited) : edited) };
    });
    const guard = retry && { keep_dependencies: true, unfinished_only: true };
    return inChunks(
      all,
      (chunk, request_id, signal) => {
        const corrections = chunk.map(({ id, payload }) => ({ id, payload }));
        return post(retry ? "tasks:correct" : "tasks:edit", { corrections, request_id, ...guard }, signal);
      },
      (t) => t.payload.length,
    );
  };
  const type = (field: PayloadField, text: string | undefined) => {
    const next = new Map(typed);
    if (text === undefined) next.delete(field.path);
    else next.set(field.path, text);
    setTyped(next);
  };
  const [example] = changed;
  const waiting = retry ? changed.filter((p) => keepsWaiting(p.task)).length : 0;
  const retriesAll = retry && waiting === 0;
  const unaffected = parsed.length - changed.length;
  const unreadable = parsed.filter((p) => p.leaves.length === 0).length;
  return (
    <TargetForm
      {...dialog}
      title="Edit payloads"
      verb={retriesAll ? "Edit and retry" : "Edit"}
      done={retriesAll ? "Edited and retried" : "Edited"}
      blocked={edit.values.size < typed.size}
      loaded={loaded}
      tasks={changed.map((p) => p.task)}
      needs={retry ? "CorrectTasks" : "EditTasks"}
      retries={retry}
      plan={plan}
    >
      {unreadable > 0 && (
        <p>
          {plural(unreadable, "payload is", "payloads are")} encrypted or binary, and cannot be edited here. For encrypted payloads, use{" "}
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
          .filter(({ path }) => path.includes(fieldFilter) || typed.has(path))
          .filter(({ path }, i) => i < maxFields || typed.has(path))
          .map((field) => (
            <FieldEditor key={field.path} field={field} typed={typed.get(field.path)} type={(text) => type(field, text)} />
          ))}
      </div>
      {parsed.some((p) => p.leaves.length > 0 && !p.isPlain) && (
        <details class="add-field">
          <summary>Add a field</summary>
          <Field
            label="Field name"
            hint="It is added to the payloads that lack it."
            problem={added.value !== "" && !added.name && "is required for the value."}
          >
            <input class="code" value={added.name} onInput={(e) => setAdded({ ...added, name: e.currentTarget.value })} />
          </Field>
          <Field label="Field value" hint="JSON, or text.">
            <ValueInput value={added.value} change={(value) => setAdded({ ...added, value })} />
          </Field>
        </details>
      )}
      {example ? (
        <EditPreview payload={example.text} replacements={example.replacements} />
      ) : (
        fields.length > 0 && <p class="faint">Change a field to set it in every payload that has it.</p>
      )}
      {example && unaffected > 0 && <p>{plural(unaffected, "task is", "tasks are")} left out because the edit changes nothing.</p>}
      <label class="check">
        <input type="checkbox" checked={retry} onChange={(e) => choose(e.currentTarget.checked)} />
        <span>
          Run the tasks now
          <small>Otherwise each task keeps its state and run time. The previous payload is not kept.</small>
        </span>
      </label>
      {waiting > 0 && <p>{plural(waiting, "task is", "tasks are")} edited but not run now: a retry does not end a sleep or a wait.</p>}
    </TargetForm>
  );
}

interface FieldProps {
  field: PayloadField;
  /** It is undefined while the field is unchanged. */
  typed: string | undefined;
  type: (text: string | undefined) => void;
}

function FieldEditor({ field, typed, type }: FieldProps) {
  const [first = ""] = field.values;
  const varies = field.values.length > 1;
  const initial = varies ? "" : first;
  const multiline = useMemo(() => field.values.some((value) => /[\r\n]/.test(value)), [field]);
  // An empty field does not say whether different values are kept or become empty.
  const hint = (
    <>
      {typed !== undefined && <TypeRemark field={field} typed={typed} />}{" "}
      {varies && (field.isText || typed !== undefined) && (
        <button type="button" class="link" onClick={() => type(typed === undefined ? "" : undefined)}>
          <u>{typed === undefined ? "Make all empty" : "Keep the different values"}</u>
        </button>
      )}
    </>
  );
  return (
    <Field label={field.path} hint={(varies || typed !== undefined) && hint}>
      <ValueInput
        value={typed ?? initial}
        change={(text) => type(text === initial && !varies ? undefined : text)}
        multiline={multiline}
        changed={typed !== undefined}
        placeholder={typed === "" ? "Empty" : varies ? `${count(field.values.length)} different values, such as ${first.slice(0, 40)}` : ""}
      />
    </Field>
  );
}

function TypeRemark({ field, typed }: { field: PayloadField; typed: string }) {
  const json = typedJSON(field, typed);
  if (json !== undefined) return <b>{typeChange(field, json)}</b>;
  return (
    <span class="error" role="alert">
      This is not a JSON value, such as 12.5, false or null. To make it a string, put it in double quotes.
    </span>
  );
}
