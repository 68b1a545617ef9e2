// The dialog that creates a quota or changes its limits.

import { put } from "../api";
import { draftOf, joinRate, rateSettings } from "../keys/rate";
import { RateFields } from "../keys/rate-fields";
import { findInList } from "../listing";
import { readName } from "../name";
import type { Quota } from "../schema";
import { Form, show } from "../ui/dialog";
import { ambiguity, numberText, useDraft } from "../ui/draft";
import { useEdit } from "../ui/edit";
import { NumberField, TextField } from "../ui/field";
import { parseSize, sizeText } from "./size";

export const editQuota = (quota?: Quota) => show((close) => <QuotaForm quota={quota} close={close} />);

export const managedNote = (q: Quota | undefined) => (q?.managed_by ? `It is managed by ${q.managed_by}, which may undo this change.` : "");

const fieldsOf = (quota: Quota | undefined) => ({
  memory_bytes: sizeText(quota?.limits.memory_bytes ?? "0"),
  payload_bytes: sizeText(quota?.limits.payload_bytes ?? "0"),
  history_bytes: sizeText(quota?.limits.history_bytes ?? "0"),
  queues: numberText(quota?.limits.queues),
  schedules: numberText(quota?.limits.schedules),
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
  const pattern = readName(named.values.pattern);
  const read = () => findInList("quotas", (page) => page.quotas.find((q) => q.pattern === pattern));
  const { values, bind, changes, edited, merge, claim } = useEdit(quota, { what: "quota", read, fieldsOf, settingsOf });
  const run = async () => {
    if (!quota && !edited) throw new Error("Enter at least one limit.");
    // A new quota gets every limit, because an attempt whose response was lost may have set one that is now empty.
    const limits = quota ? joinRate(changes, (await merge()).settings) : joinRate(settingsOf(values), settingsOf(values));
    if (!quota) await claim(pattern, { limits } as Quota, "pattern");
    if (edited) await put("quotas/{pattern}", { pattern, limits, fields: Object.keys(limits) });
  };
  const size = (key: `${"memory" | "payload" | "history"}_bytes`, label: string, hint: string) => {
    const problem =
      values[key] !== "" &&
      !Number(parseSize(values[key])) &&
      "must be a size such as 256 MiB or 10 GB, with its unit, or empty for no limit.";
    return <TextField label={label} name={key} hint={hint} problem={problem || ambiguity(values[key])} {...bind(key)} />;
  };
  const invalid = !/^[A-Za-z0-9*][\w.*-]*$/.test(pattern) && "must be a queue's name, or a pattern such as billing.*";
  return (
    <Form title={quota ? `Quota ${pattern}` : "New quota"} action="Save" close={close} run={run} done="Saved">
      {!quota && <TextField label="Pattern" name="pattern" hint="Such as billing.*" problem={invalid} {...named.bind("pattern")} />}
      <div class="columns">
        {size("memory_bytes", "Memory", "Such as 256 MiB")}
        {size("payload_bytes", "Payloads", "Of live tasks and dead letters")}
      </div>
      {size("history_bytes", "History", "Finished tasks beyond this size are permanently deleted, oldest first.")}
      <div class="columns">
        <NumberField label="Queues" name="queues" {...bind("queues")} />
        <NumberField label="Schedules" name="schedules" {...bind("schedules")} />
      </div>
      <RateFields values={values} bind={bind} otherwise="unlimited" verb="be enqueued" />
      <p class="faint">An empty field is unlimited. {managedNote(quota)}</p>
    </Form>
  );
}
