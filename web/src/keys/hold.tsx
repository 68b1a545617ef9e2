// Holding tasks, and lifting a hold or a circuit breaker.

import { Play } from "lucide";
import { get } from "../api";
import { num } from "../format";
import { toFailure } from "../http";
import { nameText, readName } from "../name";
import { useGet, usePoll } from "../query";
import { changeQueue } from "../queue/change";
import { href } from "../route";
import type { Breaker, Hold, HoldTarget, ListKeysResponse, Task } from "../schema";
import { dateTime, unix } from "../time";
import { ActionButton } from "../ui/action";
import { Tag, Warning, When } from "../ui/basics";
import { Form, show } from "../ui/dialog";
import { optionalNumber, useDraft } from "../ui/draft";
import { NumberField, SelectField, TextField } from "../ui/field";
import { note } from "../ui/notes";

export function targetText({ fair_key, kind }: HoldTarget): string {
  if (fair_key !== undefined) return fair_key ? `key ${nameText(fair_key)}` : "the tasks without a key";
  if (kind !== undefined) return kind ? `kind ${nameText(kind)}` : "the tasks without a kind";
  return "the whole queue";
}

/** Without a target, the dialog asks for one. */
export const holdTasks = (queue: string, target?: HoldTarget) => show((close) => <HoldForm queue={queue} target={target} close={close} />);

const scopes = { fair_key: "With a fair key", kind: "Of a kind", whole_queue: "Of the whole queue" };

/** Whether no pending or running task has the target's key or kind, which may then be mistyped. */
async function matchesNothing(queue: string, { fair_key, kind }: HoldTarget): Promise<boolean> {
  if (fair_key) return (await get("queues/{name}/keys", { name: queue, fair_key })).keys.every((k) => !num(k.pending) && !num(k.running));
  if (!kind) return false;
  const { tasks, next_cursor } = await get("tasks", { queue, kind, states: ["pending", "running"], limit: 1, omit_payload: true });
  return tasks.length === 0 && !next_cursor;
}

/** Returns the hold that is in force on a target, or null. */
async function findHold(name: string, { fair_key, kind }: HoldTarget, signal?: AbortSignal): Promise<Hold | null> {
  // A query cannot name the empty key, which is the first of the held keys.
  const params = fair_key ? { name, fair_key } : { name, only: "held", limit: 1 };
  const page = await get("queues/{name}/keys", params, signal).catch((e) => (toFailure(e).status === 404 ? null : Promise.reject(e)));
  const holds = page ? holdsOf(page) : [];
  return holds.find(({ target }) => target.fair_key === fair_key && target.kind === kind) ?? null;
}

const holdsOf = ({ holds, keys }: ListKeysResponse) => [...holds, ...keys.flatMap((k) => k.hold ?? [])];

/** A longer hold replaces the reason too. That of a handler is not copied, because viewers may read only an operator's. */
const reasonToKeep = (hold: Hold | null) => (hold && !hold.task_id ? hold.reason : "");

/** Whether the hold in force is longer than the requested one. The margin covers the rounding of its times to milliseconds. */
const outlasts = ({ set_at, until }: Hold, seconds = Infinity) => (until ? unix(until) - unix(set_at) : Infinity) > seconds + 0.002;

function HoldForm({ queue, target, close }: { queue: string; target: HoldTarget | undefined; close: () => void }) {
  const { values, bind } = useDraft({ scope: "fair_key", name: "", minutes: "", reason: "" });
  const isNamed = values.scope !== "whole_queue";
  const chosen = target ?? (isNamed ? { [values.scope]: readName(values.name) } : { whole_queue: true });
  const isChosen = target || !isNamed || values.name;
  const existing = usePoll(isChosen ? ["hold", queue, chosen] : null, (signal) => findHold(queue, chosen, signal)).data;
  const run = async (request_id: string) => {
    const reason = values.reason.trim() || reasonToKeep(await findHold(queue, chosen));
    const for_seconds = optionalNumber(values.minutes, 60);
    const { hold } = await changeQueue("queues/{name}:hold", { name: queue, target: chosen, for_seconds, reason, request_id });
    if (!hold) return note(`The hold on ${targetText(chosen)} has already ended`, true);
    if (outlasts(hold, for_seconds)) {
      return note(`An earlier hold on ${targetText(chosen)} stays until ${hold.until ? dateTime(hold.until) : "it is lifted"}`, true);
    }
    const idle = await matchesNothing(queue, chosen).catch(() => false);
    note(`Holding ${targetText(chosen)}${idle ? ", but no pending or running task has it." : ""}`, idle);
  };
  return (
    <Form title={target ? `Hold ${targetText(target)}` : `Hold tasks of ${queue}`} action="Hold" close={close} run={run}>
      {!target && (
        <div class="columns">
          <SelectField label="Tasks" options={scopes} {...bind("scope")} />
          <TextField
            label={values.scope === "kind" ? "Kind" : "Fair key"}
            name="fair_key kind"
            required
            conditional
            needs={!isNamed && "a choice of tasks by key or kind"}
            {...bind("name")}
          />
        </div>
      )}
      <NumberField
        label="Duration (minutes)"
        name="for_seconds"
        scale={60}
        hint="Default: until it is lifted"
        fractions
        {...bind("minutes")}
      />
      <TextField
        label="Reason"
        name="reason"
        hint={
          existing?.reason && (reasonToKeep(existing) ? "Leave empty to keep the current reason." : "This replaces the handler's reason.")
        }
        {...bind("reason")}
      />
      {existing && (
        <div class="existing-hold">
          <HoldFacts of={existing} />
        </div>
      )}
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
  const run = async (request_id: string) => {
    const { lifted } = await changeQueue("queues/{name}:lift", { name: queue, target, request_id });
    note(`${lifted ? `Lifted ${ended}` : "There is no hold or open breaker"} on ${targetText(target)}`, !lifted);
  };
  return (
    <ActionButton needs="LiftHold" queue={queue} small icon={Play} aria-label={`Lift ${ended} on ${targetText(target)}`} run={run}>
      {breaker ? `Lift ${ended}` : "Lift"}
    </ActionButton>
  );
}

/** Returns a function that says whether a hold keeps a pending task from starting. It knows up to 1,000 held keys of each queue. */
export function useIsHeld(queues: string[]): (task: Task) => boolean {
  const read = async (name: string, signal: AbortSignal) =>
    [name, holdsOf(await get("queues/{name}/keys", { name, only: "held", limit: 1000 }, signal))] as const;
  const { data } = usePoll(queues.length > 0 ? ["holds", queues] : null, (signal) => Promise.all(queues.map((name) => read(name, signal))));
  const holds = new Map(data);
  return (t) =>
    holds.get(t.queue)?.some(({ target }) => target.whole_queue || target.kind === t.kind || target.fair_key === t.fair_key) ?? false;
}

const namedHolds = 5;

/** Names the holds that end with a queue. */
export function HoldsWarning({ queue }: { queue: string }) {
  const { data } = useGet("queues/{name}/keys", { name: queue, only: "held", limit: namedHolds });
  const holds = data ? holdsOf(data) : [];
  if (holds.length === 0) return null;
  const names = holds.slice(0, namedHolds).map((h) => targetText(h.target) + (h.reason && ` (${h.reason})`));
  const more = holds.length > namedHolds || data?.next_cursor ? ", and others" : "";
  return <Warning>These holds end, so their next tasks will run: {names.join(", ") + more}.</Warning>;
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
