// Holding tasks, and lifting a hold or a circuit breaker.

import { Play } from "lucide";
import { post } from "../api";
import { href } from "../route";
import type { Breaker, Hold, HoldTarget } from "../schema";
import { ActionButton } from "../ui/action";
import { Tag, When } from "../ui/basics";
import { Form, show } from "../ui/dialog";
import { useDraft } from "../ui/draft";
import { Field } from "../ui/field";

export function targetText({ fair_key, kind }: HoldTarget): string {
  if (fair_key !== undefined) return fair_key ? `key ${fair_key}` : "the tasks without a key";
  if (kind !== undefined) return kind ? `kind ${kind}` : "the tasks without a kind";
  return "the whole queue";
}

/** Without a target, the dialog asks for one. */
export const holdTasks = (queue: string, target?: HoldTarget) => show((close) => <HoldForm queue={queue} target={target} close={close} />);

function HoldForm({ queue, target, close }: { queue: string; target: HoldTarget | undefined; close: () => void }) {
  const { values, bind } = useDraft({ scope: "fair_key", name: "", minutes: "", reason: "" });
  const isNamed = values.scope !== "whole_queue";
  const chosen = target ?? (isNamed ? { [values.scope]: values.name } : { whole_queue: true });
  const for_seconds = values.minutes ? Number(values.minutes) * 60 : undefined;
  return (
    <Form
      title={target ? `Hold ${targetText(target)}` : `Hold tasks of ${queue}`}
      action="Hold"
      close={close}
      run={(request_id) => post("queues/{name}:hold", { name: queue, target: chosen, for_seconds, reason: values.reason, request_id })}
      done={`Holding ${targetText(chosen)}`}
    >
      {!target && (
        <div class="columns">
          <Field label="Tasks">
            <select {...bind("scope")}>
              <option value="fair_key">With a fair key</option>
              <option value="kind">Of a kind</option>
              <option value="whole_queue">Of the whole queue</option>
            </select>
          </Field>
          {isNamed && (
            <Field label={values.scope === "kind" ? "Kind" : "Fair key"}>
              <input required autocomplete="off" spellcheck={false} {...bind("name")} />
            </Field>
          )}
        </div>
      )}
      <Field label="Duration (minutes)" name="for_seconds" hint="Default: until it is lifted">
        <input type="number" min="0" step="any" {...bind("minutes")} />
      </Field>
      <Field label="Reason" name="reason">
        <input autocomplete="off" {...bind("reason")} />
      </Field>
      <p class="faint">Held tasks keep their order, and running tasks continue. A hold never shortens an earlier one.</p>
    </Form>
  );
}

/** What keeps the tasks of one target from starting. */
export interface Restriction {
  target: HoldTarget;
  hold?: Hold;
  breaker?: Breaker;
}

/** One request ends both the hold and the breaker of a target, so the button names what it ends. */
export function LiftButton({ queue, of: { target, hold, breaker } }: { queue: string; of: Restriction }) {
  const ended = [breaker && "the breaker", hold && "the hold"].filter(Boolean).join(" and ");
  return (
    <ActionButton
      needs="LiftHold"
      queue={queue}
      small
      icon={Play}
      aria-label={`Lift ${ended} on ${targetText(target)}`}
      run={(request_id) => post("queues/{name}:lift", { name: queue, target, request_id })}
      done={`Lifted ${ended} on ${targetText(target)}`}
    >
      {breaker ? `Lift ${ended}` : "Lift"}
    </ActionButton>
  );
}

/** When a hold ends, who set it and why. */
export function HoldFacts({ of: h }: { of: Hold }) {
  return (
    <>
      <Tag tone="warn">Held</Tag>{" "}
      {h.until ? (
        <>
          Ends <When at={h.until} future />
        </>
      ) : (
        "Until it is lifted"
      )}
      {h.reason && `: ${h.reason}`}
      <div class="faint">
        Set by {h.task_id ? <a href={href(["tasks", h.task_id])}>a handler on {h.set_by}</a> : h.set_by || "an anonymous caller"}{" "}
        <When at={h.set_at} />
      </div>
    </>
  );
}
