// Pausing and acknowledging a schedule. Both record who did it and why.

import { BellOff, Pause, Play } from "lucide";
import { post } from "../api";
import { Explanation } from "../health/verdict";
import type { Schedule } from "../schema";
import { ActionButton } from "../ui/action";
import { Button } from "../ui/basics";
import { Form, show } from "../ui/dialog";
import { useDraft } from "../ui/draft";
import { TextField } from "../ui/field";
import { note } from "../ui/notes";
import { zoneOf } from "./zone";

interface Props {
  of: Schedule;
  small?: boolean;
}

const named = (label: string, name: string, small: boolean) => (small ? { "aria-label": `${label} ${name}`, title: label } : {});

const reasonField = { label: "Reason", name: "reason", hint: "Optional. Everyone who can see the schedule can read it." };

function PauseForm({ name, close }: { name: string; close: () => void }) {
  const { values, bind } = useDraft({ reason: "" });
  const run = async (request_id: string) => {
    const { warning } = await post("schedules/{name}:pause", { name, request_id, reason: values.reason.trim() });
    if (warning) note(`Warning: ${warning}.`, true);
  };
  return (
    <Form title={`Pause ${name}`} action="Pause" close={close} run={run} done={`Paused ${name}`}>
      <TextField {...reasonField} {...bind("reason")} />
    </Form>
  );
}

export function PauseButton({ of: { name, paused, ended, task }, small = false }: Props) {
  if (paused || ended !== "")
    return (
      <ActionButton
        needs="ResumeSchedule"
        queue={task?.queue}
        small={small}
        icon={Play}
        {...named("Resume", name, small)}
        run={(request_id) => post("schedules/{name}:resume", { name, request_id })}
        done={`Resumed ${name}`}
      >
        {!small && "Resume"}
      </ActionButton>
    );
  return (
    <Button
      needs="PauseSchedule"
      queue={task?.queue}
      small={small}
      icon={Pause}
      {...named("Pause", name, small)}
      onClick={() => show((close) => <PauseForm name={name} close={close} />)}
    >
      {!small && "Pause"}
    </Button>
  );
}

/** The form keeps the schedule as it was when the form opened, so the server refuses it if there has been another failure since. */
function AcknowledgeForm({ of: s, close }: { of: Schedule; close: () => void }) {
  const { values, bind } = useDraft({ reason: "" });
  const run = (request_id: string) =>
    post("schedules/{name}:acknowledge", { name: s.name, request_id, reason: values.reason.trim(), seen_at: s.health?.latest_problem_at });
  return (
    <Form title={`Acknowledge ${s.name}`} action="Acknowledge" close={close} run={run} done={`Acknowledged ${s.name}`}>
      <p class="wrap">
        <Explanation text={s.health?.reason ?? ""} zone={zoneOf(s)} />
      </p>
      <p>The schedule's alerts stop until its next problem. The retries of a failing run do not count, but its dead letter does.</p>
      <TextField {...reasonField} {...bind("reason")} />
    </Form>
  );
}

export function AcknowledgeButton({ of: s, small = false }: Props) {
  if (!s.health?.latest_problem_at || s.health.acknowledgement) return null;
  return (
    <Button
      needs="AcknowledgeSchedule"
      queue={s.task?.queue}
      small={small}
      icon={BellOff}
      {...named("Acknowledge", s.name, small)}
      onClick={() => show((close) => <AcknowledgeForm of={s} close={close} />)}
    >
      {!small && "Acknowledge"}
    </Button>
  );
}
