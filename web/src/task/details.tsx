// A task's options and the objects that it is related to.

import { finished, showTasks } from "../filter";
import { count, duration, quote } from "../format";
import { AwaitedSignals } from "../journal/awaited";
import { useGet } from "../query";
import { href } from "../route";
import type { Task } from "../schema";
import { Fact, Facts, Tag, When } from "../ui/basics";
import { useParents } from "./parents";
import { TaskState } from "./state";

const pairs = (map: Record<string, string>) => Object.entries(map).map(([k, v]) => <Tag key={k}>{`${k}=${v}`}</Tag>);

export function TaskDetails({ task: t }: { task: Task }) {
  const workflow = useGet("workflows/{id}", t.workflow_id ? { id: t.workflow_id } : null).data?.workflow.name;
  const parents = useParents(t);
  return (
    <Facts>
      <Fact name="Queue">
        <a href={href(["queues", t.queue])}>{t.queue}</a>
      </Fact>
      <Fact name="Failed in">
        {t.origin_queue && (
          <>
            <a href={href(["queues", t.origin_queue])}>{t.origin_queue}</a>
            {t.state === "dead_letter" && <span class="faint"> (a retry runs there)</span>}
          </>
        )}
      </Fact>
      <Fact name="Kind">{t.kind && <a href={showTasks({ kind: t.kind, queue: t.queue })}>{t.kind}</a>}</Fact>
      <Fact name="Attempts">
        {t.attempt} of {t.max_attempts}
        {Boolean(t.journal?.total) && <span class="faint"> (steps count their own)</span>}
      </Fact>
      <Fact name="Awaited signals">{t.waiting_for?.length > 0 && <AwaitedSignals names={t.waiting_for} most={10} />}</Fact>
      <Fact name="Unread signals">{t.unreceived > 0 && count(t.unreceived)}</Fact>
      <Fact name="Missed steps">{t.missed_steps?.length > 0 && t.missed_steps.join(", ")}</Fact>
      <Fact name="Priority">{t.priority}</Fact>
      <Fact name="Worker">{t.worker_id && <a href={href(["workers", t.worker_id])}>{t.worker_id}</a>}</Fact>
      <Fact name="Enqueued">
        <When at={t.enqueued_at} />
      </Fact>
      <Fact name="Timeout">{t.timeout_seconds > 0 && duration(t.timeout_seconds)}</Fact>
      <Fact name="Expires">{t.expires_at && <When at={t.expires_at} />}</Fact>
      <Fact name="Give up after">{t.give_up_after_seconds && duration(t.give_up_after_seconds)}</Fact>
      <Fact name="Give-up time">{t.give_up_at && !finished(t.state) && <When at={t.give_up_at} />}</Fact>
      <Fact name="Cost">{t.cost && count(t.cost)}</Fact>
      <Fact name="Labels">{Object.keys(t.labels).length > 0 && pairs(t.labels)}</Fact>
      <Fact name="Requires">{Object.keys(t.require).length > 0 && pairs(t.require)}</Fact>
      <Fact name="Unique key">{t.unique_key}</Fact>
      <Fact name="Fair key">{t.fair_key}</Fact>
      <Fact name="Singleton key">{t.ordered ? `${t.singleton_key} (ordered)` : t.singleton_key}</Fact>
      <Fact name="Sticky key">{t.sticky_key}</Fact>
      <Fact name="On failure">{t.on_failure && [t.on_failure.kind, t.on_failure.queue].filter(Boolean).join(" in queue ")}</Fact>
      <Fact name="Failure of">{t.failure && <a href={href(["tasks", t.failure.task_id])}>{t.failure.task_id}</a>}</Fact>
      <Fact name="Schedule">{t.schedule && <a href={href(["schedules", t.schedule])}>{t.schedule}</a>}</Fact>
      <Fact name="Workflow">{t.workflow_id && <a href={href(["workflows", t.workflow_id])}>{workflow || t.workflow_id}</a>}</Fact>
      <Fact name="Step">{t.ref}</Fact>
      <Fact name="Batch">{t.batch_id && <a href={href(["batches", t.batch_id])}>{t.batch_id}</a>}</Fact>
      <Fact name="Callback of">{t.callback_of && <a href={href(["batches", t.callback_of])}>Batch {t.callback_of}</a>}</Fact>
      <Fact name="Parent">{t.spawned_by && <a href={href(["tasks", t.spawned_by])}>{t.spawned_by}</a>}</Fact>
      <Fact name="Repeats">{t.retry_of && <a href={href(["tasks", t.retry_of])}>{t.retry_of}</a>}</Fact>
      <Fact name={t.state === "blocked" ? "Waits for" : "Runs after"}>
        {parents.length > 0 &&
          parents.map((p) => (
            <div key={p.task_id}>
              <a href={href(["tasks", p.task_id])}>{p.task?.ref || p.task?.kind || p.task_id}</a> {p.task && <TaskState task={p.task} />}
            </div>
          ))}
      </Fact>
      <Fact name="Replaced by">
        {t.reason === "replaced" && (
          <a href={showTasks({ where: [`retry_of == ${quote(t.id)}${t.unique_key && ` || unique_key == ${quote(t.unique_key)}`}`] })}>
            Find the new task
          </a>
        )}
      </Fact>
      <Fact name="Same error">
        {t.fingerprint && t.state === "dead_letter" && (
          <a href={showTasks({ state: "dead_letter", where: [`fingerprint == ${quote(t.fingerprint)}`] })}>View the tasks</a>
        )}
      </Fact>
    </Facts>
  );
}
