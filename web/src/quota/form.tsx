// The dialog that creates a quota or changes its limits.

import { get, put } from "../api";
import { num } from "../format";
import { draftOf, joinRate, rateSettings } from "../keys/rate";
import { RateFields } from "../keys/rate-fields";
import type { Quota } from "../schema";
import { Form, show } from "../ui/dialog";
import { useDraft } from "../ui/draft";
import { useEdit } from "../ui/edit";
import { Field } from "../ui/field";
import { parseSize, sizeText } from "./size";

export const editQuota = (quota?: Quota) => show((close) => <QuotaForm quota={quota} close={close} />);

export const managedNote = (q: Quota | undefined) => (q?.managed_by ? `It is managed by ${q.managed_by}, which may undo this change.` : "");

const sizes = ["memory_bytes", "payload_bytes", "history_bytes"] as const;
const text = (n: string | number | undefined) => (num(n) ? String(n) : "");

const fieldsOf = (quota: Quota | undefined) => ({
  memory_bytes: sizeText(quota?.limits.memory_bytes ?? "0"),
  payload_bytes: sizeText(quota?.limits.payload_bytes ?? "0"),
  history_bytes: sizeText(quota?.limits.history_bytes ?? "0"),
  queues: text(quota?.limits.queues),
  schedules: text(quota?.limits.schedules),
  ...draftOf(quota?.limits.rate),
});

const settingsOf = (f: ReturnType<typeof fieldsOf>) => ({
  memory_bytes: parseSize(f.memory_bytes),
  payload_bytes: parseSize(f.payload_bytes),
  history_bytes: parseSize(f.history_bytes),
  queues: String(Number(f.queues)),
  schedules: String(Number(f.schedules)),
  ...rateSettings(f),
});

function QuotaForm({ quota, close }: { quota: Quota | undefined; close: () => void }) {
  const named = useDraft({ pattern: quota?.pattern ?? "" });
  const { pattern } = named.values;
  const read = async () => (await get("quotas/{pattern}", { pattern })).quota;
  const { values, bind, changes, edited, merge } = useEdit(quota, { what: "quota", read, fieldsOf, settingsOf });
  const run = async () => {
    const invalid = sizes.find((key) => !parseSize(values[key]));
    if (invalid) throw new Error(`${invalid} must be a size such as 256 MiB or 10 GB.`);
    const limits = joinRate(changes, quota ? (await merge()).settings : settingsOf(values));
    if (edited) await put("quotas/{pattern}", { pattern, limits, fields: Object.keys(limits) });
    else if (!quota) throw new Error("Enter at least one limit.");
  };
  const size = (key: (typeof sizes)[number], label: string, hint: string) => (
    <Field label={label} name={key} hint={hint}>
      <input autocomplete="off" {...bind(key)} />
    </Field>
  );
  const number = (key: "queues" | "schedules", label: string) => (
    <Field label={label} name={key}>
      <input type="number" min="0" step="1" {...bind(key)} />
    </Field>
  );
  return (
    <Form title={quota ? `Quota ${pattern}` : "New quota"} action="Save" close={close} run={run} done="Saved">
      {!quota && (
        <Field label="Pattern" name="pattern" hint="Such as billing.*. If it has a quota, only the limits that you enter change.">
          <input required autofocus autocomplete="off" pattern="[A-Za-z0-9*][A-Za-z0-9._*\-]*" {...named.bind("pattern")} />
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
      <RateFields values={values} bind={bind} otherwise="unlimited" verb="be enqueued" />
      <p class="faint">An empty field is unlimited. {managedNote(quota)}</p>
    </Form>
  );
}
