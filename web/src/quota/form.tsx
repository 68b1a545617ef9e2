// The dialog that creates a quota or changes its limits.

import { get, type Input, put } from "../api";
import { num } from "../format";
import type { Quota, QuotaLimits } from "../schema";
import { Form, show } from "../ui/dialog";
import { useDraft } from "../ui/draft";
import { Field } from "../ui/field";
import { parseSize, sizeText } from "./size";

export const editQuota = (quota?: Quota) => show((close) => <QuotaForm quota={quota} close={close} />);

export const managedNote = (q: Quota | undefined) => (q?.managed_by ? `It is managed by ${q.managed_by}, which may undo this change.` : "");

const sizes = ["memory_bytes", "payload_bytes", "history_bytes"] as const;
const text = (n: string | number | undefined) => (num(n) ? String(n) : "");

function QuotaForm({ quota, close }: { quota: Quota | undefined; close: () => void }) {
  const old = quota?.limits;
  const { values, changed, bind } = useDraft({
    pattern: quota?.pattern ?? "",
    memory_bytes: sizeText(old?.memory_bytes ?? "0"),
    payload_bytes: sizeText(old?.payload_bytes ?? "0"),
    history_bytes: sizeText(old?.history_bytes ?? "0"),
    queues: text(old?.queues),
    schedules: text(old?.schedules),
    tasks: text(old?.rate?.tasks),
    per: text(old?.rate?.per_seconds),
  });
  const { pattern } = values;
  /** The rate is one limit, so its unchanged parts come from its current value. */
  const editedRate = async () => {
    const now = quota && (await get("quotas/{pattern}", { pattern })).quota.limits.rate;
    const tasks = changed("tasks") ? Number(values.tasks) : now?.tasks;
    const per_seconds = (changed("per") ? Number(values.per) : now?.per_seconds) || 1;
    return tasks ? { tasks, per_seconds, burst: tasks === now?.tasks ? now.burst : 0 } : undefined;
  };
  const run = async () => {
    const limits: Input<QuotaLimits> = {};
    for (const key of sizes.filter(changed)) {
      limits[key] = parseSize(values[key]);
      if (!limits[key]) throw new Error(`${key} must be a size such as 256 MiB or 10 GB.`);
    }
    for (const key of ["queues", "schedules"] as const) if (changed(key)) limits[key] = String(Number(values[key]));
    if (changed("tasks") || changed("per")) limits.rate = await editedRate();
    const fields = Object.keys(limits);
    if (fields.length > 0) await put("quotas/{pattern}", { pattern, limits, fields });
    else if (!quota) throw new Error("Enter at least one limit.");
  };
  const size = (key: (typeof sizes)[number], label: string, hint: string) => (
    <Field label={label} name={key} hint={hint}>
      <input autocomplete="off" {...bind(key)} />
    </Field>
  );
  const number = (key: keyof typeof values, label: string, hint?: string, step = "1") => (
    <Field label={label} hint={hint}>
      <input type="number" min="0" step={step} {...bind(key)} />
    </Field>
  );
  return (
    <Form title={quota ? `Quota ${pattern}` : "New quota"} action="Save" close={close} run={run} done="Saved">
      {!quota && (
        <Field label="Pattern" name="pattern" hint="Such as billing.*. If it has a quota, only the limits that you enter change.">
          <input required autofocus autocomplete="off" pattern="[A-Za-z0-9*][A-Za-z0-9._*\-]*" {...bind("pattern")} />
        </Field>
      )}
      <div class="columns">
        {size("memory_bytes", "Memory", "Such as 256 MiB")}
        {size("payload_bytes", "Payloads", "Of live tasks and dead letters")}
      </div>
      {size("history_bytes", "History", "Finished tasks beyond this size are permanently deleted, oldest first.")}
      <div class="columns">
        {number("queues", "Queues")}
        {number("schedules", "Schedules")}
      </div>
      <div class="columns">
        {number("tasks", "Rate limit (tasks)")}
        {number("per", "Rate period (seconds)", "Default: 1", "any")}
      </div>
      <p class="faint">An empty field is unlimited. {managedNote(quota)}</p>
    </Form>
  );
}
