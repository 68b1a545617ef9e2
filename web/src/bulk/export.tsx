// Exports tasks as JSON lines, in the format of 'rowlock task export'.

import { saveFile } from "../download";
import { states } from "../filter";
import { decode, encode, plural } from "../format";
import type { Task } from "../schema";
import { taskOptions } from "../task-options";
import { Form, show } from "../ui/dialog";
import { isJSON } from "../viewer/json";
import type { Target } from "./target";
import { type DialogProps, TargetSummary, useTarget } from "./target-form";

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

export function exportLine(t: Task): string {
  const kept = new Set<string>([...recordFields, ...taskOptions]);
  const record = {
    ...Object.fromEntries(Object.entries(t).filter(([name, value]) => kept.has(name) && value !== "")),
    errors: t.errors.map(({ at, attempt, cause, message, worker_id }) => ({ at, attempt, cause, message, worker_id })),
    dependencies: t.dependencies.map(({ task_id, when }) => ({ task_id, when })),
    on_parent_failure: t.dependencies.length ? t.on_parent_failure : undefined,
  };
  return `${JSON.stringify(record).slice(0, -1)}${bytesMember("payload", t.payload)}${bytesMember("result", t.result)}}\n`;
}

/** Returns why an export of the tasks would be incomplete, if it would. */
export function exportRefusal(tasks: Task[]): string | undefined {
  if (tasks.some((t) => t.redacted)) return "An export includes payloads, so it requires the reader role.";
  if (tasks.some((t) => t.journal)) return "Some tasks have recorded steps. To export them with their steps, use 'rowlock task export'.";
  return undefined;
}

export const exportTasks = (target: Target) => show((close) => <Export target={target} close={close} />);

function Export({ target, close }: DialogProps) {
  const loaded = useTarget(target, { states, payloads: true, same: () => true });
  const tasks = loaded.data;
  const refusal = tasks && exportRefusal(tasks);
  const run = async () => {
    const lines = [...(tasks ?? [])].sort((a, b) => (a.id < b.id ? -1 : 1)).map(exportLine); // dependencies come first
    saveFile("tasks.jsonl", new Blob(lines, { type: "application/jsonl" }));
  };
  const action = tasks?.length ? `Download ${plural(tasks.length, "task")}` : "Download";
  return (
    <Form title="Export tasks" action={action} blocked={!tasks?.length || Boolean(refusal)} close={close} run={run}>
      <TargetSummary of={loaded} tasks={tasks ?? []} />
      {refusal ? (
        <p class="error">{refusal}</p>
      ) : (
        <p>
          The file has one task per line, with its payload and errors. <code>rowlock backup import</code> restores it.
        </p>
      )}
    </Form>
  );
}
