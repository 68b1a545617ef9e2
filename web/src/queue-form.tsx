// The dialog for a queue's most common settings. The command line has all of them.

import { get, type Input, put } from "./api";
import type { Queue, QueueSettings } from "./schema";
import { Form, show } from "./ui/dialog";
import { useDraft } from "./ui/draft";
import { Field } from "./ui/field";

export const editQueue = (queue: Queue) => show((close) => <QueueForm queue={queue} close={close} />);

const text = (n: number | undefined) => (n ? String(n) : "");

function QueueForm({ queue: { name, settings: s }, close }: { queue: Queue; close: () => void }) {
  const { values, changed, bind } = useDraft({
    max_running: text(s.max_running),
    max_attempts: text(s.max_attempts),
    timeout_seconds: text(s.timeout_seconds),
    hours: text(s.retention_seconds / 3600),
    tasks: text(s.rate?.tasks),
    per: text(s.rate?.per_seconds),
  });
  /** The rate is one setting, so its unchanged parts come from its current value. */
  const editedRate = async () => {
    const current = (await get("queues/{name}", { name })).queue.settings.rate;
    const tasks = changed("tasks") ? Number(values.tasks) : current?.tasks;
    const per_seconds = (changed("per") ? Number(values.per) : current?.per_seconds) || 1;
    return tasks ? { tasks, per_seconds, burst: tasks === current?.tasks ? current.burst : 0 } : undefined;
  };
  const run = async (request_id: string) => {
    const settings: Input<QueueSettings> = {};
    for (const key of ["max_running", "max_attempts", "timeout_seconds"] as const) if (changed(key)) settings[key] = Number(values[key]);
    if (changed("hours")) settings.retention_seconds = Number(values.hours) * 3600;
    if (changed("tasks") || changed("per")) settings.rate = await editedRate();
    const fields = Object.keys(settings);
    if (fields.length > 0) await put("queues/{name}", { name, settings, fields, request_id });
  };
  const field = (key: keyof typeof values, label: string, hint: string, step = "1") => (
    <Field label={label} hint={hint}>
      <input type="number" min="0" step={step} {...bind(key)} />
    </Field>
  );
  return (
    <Form title={`Settings of ${name}`} action="Save" close={close} run={run} done="Saved">
      <div class="columns">
        {field("max_running", "Concurrency limit", "Default: unlimited")}
        {field("max_attempts", "Maximum attempts", "Default: 25")}
      </div>
      <div class="columns">
        {field("tasks", "Rate limit (tasks)", "Default: unlimited")}
        {field("per", "Rate period (seconds)", "Default: 1", "any")}
      </div>
      <div class="columns">
        {field("timeout_seconds", "Attempt timeout (seconds)", "Default: none", "any")}
        {field("hours", "Retention (hours)", "Default: 24", "any")}
      </div>
      <p class="faint">
        Attempts and timeout apply to new tasks. For all settings, run <code>rowlock queue set --help</code>.
      </p>
    </Form>
  );
}
