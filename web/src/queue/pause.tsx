// Pausing and resuming a queue. Only the audit log knows who paused it and why.

import { Pause, Play } from "lucide";
import { useEffect } from "preact/hooks";
import { may } from "../access";
import { Finding } from "../health/verdict";
import { useMutation } from "../mutation";
import { usePoll } from "../query";
import type { AuditRecord, Queue } from "../schema";
import { Button, When } from "../ui/basics";
import { Form, show } from "../ui/dialog";
import { useDraft } from "../ui/draft";
import { TextField } from "../ui/field";
import { note } from "../ui/notes";
import { changeQueue } from "./change";
import { pauseRecords } from "./pause-records";
import "./pause.css";

/** Pause and Resume are one element, so that it keeps the keyboard's focus. */
export function PauseButton({ of: { name, paused, draining }, small = false }: { of: Queue; small?: boolean }) {
  const stopped = paused || draining;
  const label = stopped ? "Resume" : "Pause";
  const resume = useMutation((request_id) => changeQueue("queues/{name}:resume", { name, request_id }), {
    onSuccess: () => note(`Resumed ${name}`),
    onError: (e) => note(e.message, true),
  });
  useEffect(resume.reset, [stopped]); // a later pause needs a new request
  const press = stopped ? resume.mutate : () => show((close) => <PauseForm name={name} close={close} />);
  return (
    <Button
      needs={stopped ? "ResumeQueue" : "PauseQueue"}
      queue={name}
      small={small}
      icon={stopped ? Play : Pause}
      {...(small && { "aria-label": `${label} ${name}`, title: label })}
      onClick={(e) => e.detail > 1 || press()}
    >
      {!small && label}
    </Button>
  );
}

function PauseForm({ name, close }: { name: string; close: () => void }) {
  const { values, bind } = useDraft({ reason: "" });
  const reason = values.reason.trim();
  const problem = new Blob([reason]).size > 1024 && "must have at most 1,024 bytes."; // the audit log would cut it
  return (
    <Form
      title={`Pause ${name}`}
      action="Pause"
      close={close}
      run={(request_id) => changeQueue("queues/{name}:pause", { name, request_id }, reason)}
      done={`Paused ${name}. It still accepts tasks.`}
    >
      <TextField label="Reason" hint="Optional. The queue's operators and admins can read it." problem={problem} {...bind("reason")} />
    </Form>
  );
}

/** Says that a queue is paused, with the audit records if the user may read them. */
export function PauseFinding({ queue }: { queue: string }) {
  const allowed = may("PauseQueue", queue); // reading a queue's audit records requires the same roles
  const { data, error } = usePoll(allowed ? ["pause", queue] : null, (signal) => pauseRecords(queue, signal), { every: 10_000 });
  return (
    <Finding bad={false}>
      The queue is paused. {!allowed && "Its operators and admins can see who paused it and why."}
      {error && !data && `Its audit record cannot be read: ${error.message}`}
      {data?.length === 0 && "No audit record of the pause was found."}
      {data?.map((record) => (
        <PauseRecord key={record.sequence} of={record} />
      ))}
    </Finding>
  );
}

function PauseRecord({ of: r }: { of: AuditRecord }) {
  return (
    <span class="pause-record">
      Paused <When at={r.at} /> by {r.who || "an anonymous caller"}
      {r.from && ` from ${r.from}`}
      {r.reason ? <strong>: “{r.reason}”</strong> : ", without a reason."}
    </span>
  );
}
