// Edits payload fields of many tasks, and optionally retries them.

import { useMemo, useState } from "preact/hooks";
import { post } from "../api";
import { count, decodeExactly, encode, plural } from "../format";
import type { Task } from "../schema";
import { keepsWaiting } from "../task/retry-guard";
import { Field } from "../ui/field";
import { isJSON } from "../viewer/json";
import { oldestFirst } from "./choice";
import { EditPreview } from "./edit-preview";
import { BulkForm, type DialogProps, editable, useChosen } from "./form";
import { fieldsOf, leavesOf, type PayloadEdit, type PayloadField, replace, replacementsOf, typeChange, typedJSON } from "./payload-fields";
import { inChunks, type Plan } from "./run";
import { ValueInput } from "./value-input";
import "./edit.css";

const maxFields = 30;

/** A payload that is text but not JSON is edited as if it were one JSON string. */
function parse(task: Task) {
  const stored = decodeExactly(task.payload);
  const isPlain = stored !== null && !task.redacted && !isJSON(stored.replace(/^\ufeff/, ""));
  const text = isPlain ? JSON.stringify(stored) : (stored ?? "");
  return { task, text, isPlain, leaves: isPlain ? [{ path: "Whole payload", offset: 0, json: text }] : leavesOf(text) };
}

type Parsed = ReturnType<typeof parse>;

const withEdit = (p: Parsed, edit: PayloadEdit) => ({ ...p, replacements: replacementsOf(p.text, edit, p.leaves) });

/** Edits the task's current payload, and so keeps what others have changed since the dialog opened. */
function correction(task: Task, edit: PayloadEdit) {
  const { text, isPlain, replacements } = withEdit(parse(task), edit);
  const edited = replace(text, replacements);
  return { id: task.id, payload: encode(isPlain ? JSON.parse(edited) : edited) };
}

/** Whether the edit would undo a change that someone has made to the same field of a task. */
function overwrites(shown: Parsed, now: Task, edit: PayloadEdit): boolean {
  if (now.payload === shown.task.payload) return false;
  const { leaves } = parse(now);
  const jsonAt = (path: string, leaves: Parsed["leaves"]) => leaves.findLast((leaf) => leaf.path === path)?.json;
  return leaves.length === 0 || [...edit.values.keys()].some((path) => jsonAt(path, leaves) !== jsonAt(path, shown.leaves));
}

export function EditTasks({ choice, ...dialog }: DialogProps) {
  const chosen = useChosen(choice, { states: editable, payloads: true });
  const parsed = useMemo(() => (chosen.data ?? []).map(parse), [chosen.data]);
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
  const [retryWanted, setRetryWanted] = useState<boolean>();
  const retry = retryWanted ?? (parsed.length > 0 && parsed.every((p) => p.task.state === "dead_letter"));
  const changed = useMemo(() => parsed.map((p) => withEdit(p, edit)).filter((p) => p.replacements.length > 0), [parsed, edit]);
  const changedByID = new Map(changed.map((p) => [p.task.id, p]));
  const isLeftOut = (t: Task) => {
    const shown = changedByID.get(t.id);
    return !shown || overwrites(shown, t, edit);
  };
  const send: Plan["send"] = (tasks, request_id, signal) => {
    const corrections = oldestFirst(tasks).map((t) => correction(t, edit));
    const guard = retry && { keep_dependencies: true, unfinished_only: true };
    return post(retry ? "tasks:correct" : "tasks:edit", { corrections, request_id, ...guard }, signal);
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
  const unreadable = parsed.filter((p) => p.leaves.length === 0).length;
  return (
    <BulkForm
      {...dialog}
      title="Edit payloads"
      verb={retriesAll ? "Edit and retry" : "Edit"}
      done={retriesAll ? "Edited and retried" : "Edited"}
      blocked={edit.values.size < typed.size}
      chosen={chosen}
      leaveOut={[{ applies: isLeftOut, why: example && "the edit changes nothing" }]}
      needs={retry ? "CorrectTasks" : "EditTasks"}
      retries={retry}
      split={(tasks) => inChunks(oldestFirst(tasks), undefined, (t) => correction(t, edit).payload.length)}
      send={send}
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
      <label class="check">
        <input type="checkbox" checked={retry} onChange={(e) => setRetryWanted(e.currentTarget.checked)} />
        <span>
          Run the tasks now
          <small>Otherwise each task keeps its state and run time. The previous payload is not kept.</small>
        </span>
      </label>
      {waiting > 0 && <p>{plural(waiting, "task is", "tasks are")} edited but not run now: a retry does not end a sleep or a wait.</p>}
    </BulkForm>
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
