// The button that runs a schedule now. If an unfinished run is in the way, it offers to cancel that run.

import { Zap } from "lucide";
import { useRef } from "preact/hooks";
import { get, post } from "../api";
import { plural } from "../format";
import { Explanation } from "../health/verdict";
import { toFailure } from "../http";
import { go, href } from "../route";
import type { Schedule } from "../schema";
import { dayTime } from "../time";
import { ActionButton } from "../ui/action";
import { useClosed } from "../ui/closed";
import { Form, show } from "../ui/dialog";
import { note } from "../ui/notes";
import { targetOf } from "./history";
import { zoneOf } from "./zone";

const read = async (name: string) => (await get("schedules/{name}", { name })).schedule;

const unfinished = (s: Schedule) => [...s.live_task_ids, ...s.live_workflow_ids, ...s.live_batch_ids];

/** Under the policy cancel, a trigger asks the earlier run to stop. If a tick is held, that has been tried already. */
const mustWait = (s: Schedule) => s.live_tasks > 0 && (s.overlap === "skip" || s.overlap === "queue_one" || Boolean(s.queued_at));

/** The small button is for lists, and stays on the page. The large one opens the new run. */
export function TriggerButton({ of: schedule, small = false }: { of: Schedule; small?: boolean }) {
  const { name, task } = schedule;
  const sent = useRef(""); // a retry after a lost response must not take its own run for an earlier one
  const trigger = async (request_id: string) => {
    const response = await post("schedules/{name}:trigger", { name, request_id });
    note(response.queued ? `Triggered ${name}. It starts when the earlier run has ended.` : `Triggered ${name}`);
    const failed = response.failed_runs.at(-1);
    if (failed?.nominal_at) {
      const time = dayTime(failed.nominal_at, zoneOf(schedule));
      const advice = "If no other run does its work, retry it from the schedule's history.";
      note(`A trigger does not retry the failed run of ${time} (task ${failed.task_id}). ${advice}`, true);
    }
    const to = targetOf(response);
    if (to && !small) go(href(to));
  };
  const run = async (request_id: string) => {
    if (sent.current !== request_id) {
      const s = await read(name);
      if (mustWait(s)) return show((close) => <ReplaceForm of={s} trigger={trigger} close={close} />);
    }
    sent.current = request_id;
    await trigger(request_id);
  };
  return (
    <ActionButton
      needs="TriggerSchedule"
      queue={task?.queue}
      small={small}
      icon={Zap}
      aria-label={small ? `Trigger now: ${name}` : undefined}
      run={run}
    >
      Trigger now
    </ActionButton>
  );
}

function ReplaceForm({ of: s, trigger, close }: { of: Schedule; trigger: (requestID: string) => Promise<void>; close: () => void }) {
  const closed = useClosed();
  const run = async (request_id: string) => {
    await cancelRuns(s, request_id, closed);
    if (closed.aborted) return note(`Stopped. The earlier run of ${s.name} was told to cancel, and no new run was triggered.`, true);
    if (s.queued_at) return note(`Started the held tick of ${s.name}`);
    await trigger(request_id).catch((e) => {
      if (toFailure(e).reason !== "schedule_overlap") throw e;
      note(`A new run of ${s.name} has already started`);
    });
  };
  return (
    <Form title={`Replace the unfinished run of ${s.name}?`} action="Replace the run" danger run={run} close={close}>
      {s.health?.unhealthy && (
        <p class="wrap">
          <Explanation text={s.health.reason} zone={zoneOf(s)} />
        </p>
      )}
      <p>
        This schedule does not start a run while another is unfinished. This cancels {plural(s.live_tasks, "run")} and starts{" "}
        {s.queued_at ? "the tick that is held back" : "a new one"}. A worker is told to stop, but may take a moment to do so.
      </p>
      <p>
        A cancelled run's work is not done later. To keep it, retry{" "}
        <Explanation text={s.live_task_ids[0] ? `task ${s.live_task_ids[0]}` : "the run"} /> instead.
      </p>
    </Form>
  );
}

const patience = 15_000;

/** Cancels the runs that the user has seen, and no later ones. It waits for them to end, which takes a while for a large workflow. */
async function cancelRuns(s: Schedule, requestID: string, stop: AbortSignal) {
  const ids = s.live_task_ids;
  const requests = [
    ...(ids.length ? [post("tasks:cancel", { ids, request_id: `${requestID}-tasks` })] : []),
    ...s.live_workflow_ids.map((id) => post("workflows/{id}:cancel", { id, request_id: `${requestID}-${id}` })),
    ...s.live_batch_ids.map((id) => post("batches/{id}:cancel", { id, request_id: `${requestID}-${id}` })),
  ];
  // A refusal does not matter if the run has ended by itself.
  const refused = (await Promise.allSettled(requests)).find((r) => r.status === "rejected");
  const deadline = Date.now() + patience;
  while (!stop.aborted && unfinished(await read(s.name)).some((id) => unfinished(s).includes(id))) {
    if (refused) throw refused.reason;
    if (Date.now() > deadline) throw new Error("The earlier run has not ended yet. Try again in a moment.");
    await new Promise((resolve) => setTimeout(resolve, 250));
  }
}
