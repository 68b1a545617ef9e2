// The dialog that creates a quota or changes its limits.

import { put } from "../api";
import { draftOf, rateOf } from "../keys/rate";
import { RateFields } from "../keys/rate-fields";
import { findInList } from "../listing";
import { OwnerNote } from "../owner";
import type { Quota } from "../schema";
import { Form, show } from "../ui/dialog";
import { ambiguity, numberText } from "../ui/draft";
import { useEdit } from "../ui/edit";
import { NumberField, TextField } from "../ui/field";
import { parseSize, sizeText } from "./size";

export const editQuota = (quota?: Quota) => show((close) => <QuotaForm quota={quota} close={close} />);

const fieldsOf = (quota: Quota | undefined) => ({
  name: quota?.pattern ?? "",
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
  rate: rateOf(f),
});

const read = (pattern: string) => findInList("quotas", (q) => q.pattern === pattern);

function QuotaForm({ quota, close }: { quota: Quota | undefined; close: () => void }) {
  const { name: pattern, stored, values, bind, save } = useEdit(quota, { what: "quota", read, fieldsOf, settingsOf });
  const run = async () => {
    if (!quota && !Object.values({ ...values, name: "" }).some(Boolean)) throw new Error("Enter at least one limit.");
    return save((limits, etag) => put("quotas/{pattern}", { pattern, limits, fields: Object.keys(limits), etag }));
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
    <Form title={quota ? `Quota ${pattern}` : "New quota"} action="Save" close={close} run={run}>
      <OwnerNote of={stored} />
      {!quota && <TextField label="Pattern" name="pattern name" hint="Such as billing.*" problem={invalid} {...bind("name")} />}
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
      <p class="faint">An empty field is unlimited.</p>
    </Form>
  );
}
