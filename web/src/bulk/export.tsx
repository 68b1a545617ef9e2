// Exports tasks as JSON lines, in the format of 'rowlock task export'.

import { useState } from "preact/hooks";
import { saveFile } from "../download";
import { states } from "../filter";
import { decode, encode, plural } from "../format";
import type { Task, TaskError } from "../schema";
import { taskOptions } from "../task-options";
import { Form } from "../ui/dialog";
import { isJSON } from "../viewer/json";
import { idsOf, oldestFirst } from "./choice";
import { ChosenSummary, type DialogProps, useChosen } from "./form";

/** The fields of a record, apart from the options, errors, payload and result. An import rejects unknown fields. */
const recordFields = `id queue kind state reason attempt retry_count worker_deaths worker_id enqueued_at run_at started_at finished_at
  expires_at payload_bytes backoff depends_on workflow_id ref retry_of schedule nominal_at fingerprint origin_queue batch_id
  spawned_by give_up_at predecessor`.split(/\s+/);

/** Embeds bytes as JSON if that preserves them exactly, and otherwise as base64. */
function bytesMember(name: string, base64: string): string {
  if (!base64) return "";
  const text = decode(base64) ?? "";
  const exact = isJSON(text) && !/^\s|[\r\n]|\s$/.test(text) && encode(text) === base64;
  return exact ? `,"${name}":${text}` : `,"${name}_base64":"${base64}"`;
}

function errorRecord({ at, attempt, cause, message, worker_id, ...e }: TaskError & { detail?: string; detail_dropped?: boolean }) {
  return { at, attempt, cause, message, worker_id, detail_base64: e.detail, detail_dropped: e.detail_dropped };
}

export function exportLine(t: Task): string {
  const kept = new Set<string>([...recordFields, ...taskOptions]);
  const record = {
    ...Object.fromEntries(Object.entries(t).filter(([name, value]) => kept.has(name) && value !== "")),
    errors: t.errors.map(errorRecord),
    dependencies: t.dependencies.map(({ task_id, when }) => ({ task_id, when })),
    on_parent_failure: t.dependencies.length ? t.on_parent_failure : undefined,
  };
  return `${JSON.stringify(record).slice(0, -1)}${bytesMember("payload", t.payload)}${bytesMember("result", t.result)}}\n`;
}

/** Returns why an export of a task would be incomplete, if it would. */
export function exportRefusal(t: Task): string | undefined {
  if (t.redacted) return "An export includes payloads, so it requires the reader role.";
  return t.journal ? "To export a task with its recorded steps, use 'rowlock task export'." : undefined;
}

const namedTasks = 5;

export function ExportTasks({ choice, close }: DialogProps) {
  const chosen = useChosen(choice, { states, payloads: true, same: () => true });
  const [leaveOut, setLeaveOut] = useState(false);
  const loaded = chosen.data ?? [];
  const refused = loaded.filter(exportRefusal);
  const tasks = leaveOut ? loaded.filter((t) => !exportRefusal(t)) : loaded;
  const run = async () => saveFile("tasks.jsonl", new Blob(oldestFirst(tasks).map(exportLine), { type: "application/jsonl" }));
  const action = tasks.length ? `Download ${plural(tasks.length, "task")}` : "Download";
  return (
    <Form title="Export tasks" action={action} blocked={!tasks.length || (refused.length > 0 && !leaveOut)} close={close} run={run}>
      <ChosenSummary of={chosen} tasks={tasks} />
      {[...new Set(refused.map(exportRefusal))].map((refusal) => (
        <p key={refusal} class="error">
          {refusal}
        </p>
      ))}
      {refused.length > 0 && (
        <label class="check">
          <input type="checkbox" checked={leaveOut} onChange={(e) => setLeaveOut(e.currentTarget.checked)} />
          <span>
            Leave out {plural(refused.length, "task")}
            <small>
              {idsOf(refused.slice(0, namedTasks)).join(", ")}
              {refused.length > namedTasks && " and others"}
            </small>
          </span>
        </label>
      )}
      <p>
        The file has one task per line, with its payload and errors. <code>rowlock backup import</code> restores it.
      </p>
    </Form>
  );
}
