import { Ban, Boxes, Lock, RotateCcw } from "lucide";
import { post } from "../api";
import { batchState } from "../batch-state";
import { showTasks } from "../filter";
import { count, duration, num, quote, word } from "../format";
import { matchesWords, useListing } from "../listing";
import { operate } from "../operate";
import { useGet } from "../query";
import { href, type Route } from "../route";
import type { Batch, BatchCallback, CancelBatchResponse, TaskState } from "../schema";
import { lastError } from "../task/give-up";
import { TaskState as StateOfTask } from "../task/state";
import { ActionButton } from "../ui/action";
import { Button, Empty, Fact, Facts, Page, Panel, Pending, State, Tag, When } from "../ui/basics";
import { ask } from "../ui/dialog";
import { ListFooter, SearchField } from "../ui/listing";
import { Share } from "../ui/share";
import { Unavailable } from "../ui/unavailable";
import { WhatFails } from "./dead-letters";

const counts = (b: Batch) => ({
  waiting: num(b.waiting),
  running: num(b.running),
  completed: num(b.completed),
  cancelled: num(b.cancelled),
  deleted: num(b.deleted),
  dead_letter: num(b.dead_letter),
});

function cancellationText({ batch, tasks }: CancelBatchResponse): string {
  if (num(tasks) > 0) return "Cancelling the batch";
  return batch.cancel_requested ? "Cancelled the batch" : "The batch has already ended";
}

export function Batches({ route }: { route: Route }) {
  const id = route.path[1];
  return id ? <One id={id} /> : <All route={route} />;
}

function All({ route }: { route: Route }) {
  const query = route.query.get("q") ?? "";
  const match = query ? (b: Batch) => matchesWords(query, b.name, b.id, batchState(b)) : undefined;
  const { items, error, ...footer } = useListing("batches", (page) => page.batches, { match, reversed: true });
  return (
    <Page title="Batches" actions={<SearchField route={route} label="Find a batch" />}>
      {!items ? (
        <Pending error={error} />
      ) : items.length === 0 && match ? (
        <p class="none">No batches match.</p>
      ) : items.length === 0 ? (
        <Empty icon={Boxes} title="No batches">
          <p>A batch tracks a group of tasks and enqueues a callback when they have finished.</p>
        </Empty>
      ) : (
        <Panel flush>
          <div class="scroll">
            <table data-spare="4">
              <thead>
                <tr>
                  <th>Batch</th>
                  <th>State</th>
                  <th>Tasks</th>
                  <th class="n">Created</th>
                </tr>
              </thead>
              <tbody>
                {items.map((b) => (
                  <tr key={b.id}>
                    <th scope="row">
                      <a href={href(["batches", b.id])}>{b.name || b.id}</a>
                    </th>
                    <td>
                      <State of={batchState(b)} />
                    </td>
                    <td>
                      <Share counts={counts(b)} total={num(b.total)} />
                    </td>
                    <td class="n">
                      <When at={b.created_at} />
                    </td>
                  </tr>
                ))}
              </tbody>
            </table>
          </div>
        </Panel>
      )}
      <ListFooter {...footer} />
    </Page>
  );
}

function One({ id }: { id: string }) {
  const { data, error } = useGet("batches/{id}", { id }, { every: 2000 });
  if (!data)
    return (
      <Unavailable error={error} what="batch" list="batches">
        A batch is kept for a day after it has ended, unless dead letters hold it up.
      </Unavailable>
    );
  const b = data.batch;
  const members = `batch_id == ${quote(b.id)}`;
  const show = (state: TaskState) => showTasks({ state, where: [members] });
  const callbacks = [b.on_success, b.on_death, b.on_complete].flatMap((c) => (c?.state === "enqueued" ? c.task_id : []));
  const where = callbacks.length > 0 ? `${members} || id in ${JSON.stringify(callbacks)}` : members;
  const hasDeadLetters = num(b.dead_letter) > 0 || Boolean(b.failed_task_id);
  const retry = () =>
    operate({ action: "retry", selection: { states: ["dead_letter"], where }, what: `the dead letters of ${b.name || "this batch"}` });
  const waiting = showTasks({ state: "", where: [members, `state in ["scheduled", "blocked", "pending"]`] });
  return (
    <Page
      above={<a href={href("batches")}>Batches</a>}
      title={
        <>
          {b.name || b.id} <State of={batchState(b)} />
        </>
      }
      actions={
        (b.state !== "ended" || b.outcome === "failed") && (
          <>
            {hasDeadLetters && (
              <Button needs="StartOperation" queue="*" icon={RotateCcw} onClick={retry}>
                Retry
              </Button>
            )}
            {b.state === "open" && (
              <ActionButton
                needs="CloseBatch"
                icon={Lock}
                run={(request_id) => post("batches/{id}:close", { id, request_id })}
                done="Batch closed"
              >
                Close
              </ActionButton>
            )}
            <Button
              needs="CancelBatch"
              icon={Ban}
              onClick={() =>
                ask({
                  title: "Cancel this batch?",
                  text:
                    b.outcome === "failed"
                      ? "Its warning ends, and retrying its dead letters will no longer enqueue its success callback. They are kept."
                      : "The batch will be closed and its unfinished tasks cancelled. Dead letters are kept.",
                  action: "Cancel the batch",
                  danger: true,
                  run: (request_id) => post("batches/{id}:cancel", { id, request_id }),
                  done: cancellationText,
                })
              }
            >
              Cancel
            </Button>
          </>
        )
      }
    >
      <div class="wide-share">
        <Share counts={counts(b)} total={num(b.total)} />
      </div>
      {hasDeadLetters && <WhatFails where={where} />}
      <div class="columns panels">
        <Panel title="Tasks">
          <Facts>
            <Fact name="Waiting">
              <a href={waiting}>{count(b.waiting)}</a>
            </Fact>
            <Fact name="Running">
              <a href={show("running")}>{count(b.running)}</a>
            </Fact>
            <Fact name="Completed">
              <a href={show("completed")}>{count(b.completed)}</a>
            </Fact>
            <Fact name="Dead letters">
              <a href={show("dead_letter")}>{count(b.dead_letter)}</a>
            </Fact>
            <Fact name="Cancelled">
              <a href={show("cancelled")}>{count(b.cancelled)}</a>
            </Fact>
            <Fact name="Deleted">{num(b.deleted) > 0 && count(b.deleted)}</Fact>
          </Facts>
        </Panel>
        <Panel title="Details">
          <Facts>
            <Fact name="Reason">
              {b.failed_task_id ? <a href={href(["tasks", b.failed_task_id])}>{b.outcome_reason}</a> : b.outcome_reason}
            </Fact>
            <Callback name="On success" of={b.on_success} />
            <Callback name="On first dead letter" of={b.on_death} />
            <Callback name="On completion" of={b.on_complete} />
            <Fact name="Created">
              <When at={b.created_at} />
            </Fact>
            <Fact name="Ended">{b.ended_at && <When at={b.ended_at} />}</Fact>
            <Fact name="Idle timeout">{b.state === "open" && duration(b.idle_timeout_seconds)}</Fact>
          </Facts>
        </Panel>
      </div>
    </Page>
  );
}

function Callback({ name, of }: { name: string; of: BatchCallback | undefined }) {
  if (!of) return null;
  return (
    <Fact name={name}>
      {of.task_id ? <a href={href(["tasks", of.task_id])}>{of.kind || of.queue}</a> : of.kind || of.queue}
      {" · "}
      {of.state === "enqueued" ? <CallbackTask id={of.task_id} /> : <Tag tone={of.error ? "bad" : ""}>{word(of.state)}</Tag>}
      {of.error && <div class="faint">{of.error.message}</div>}
    </Fact>
  );
}

/** What became of a callback that was enqueued. */
function CallbackTask({ id }: { id: string }) {
  const { data, error } = useGet("tasks/{id}", { id, omit_payload: true }, { every: 2000 });
  if (!data) return <Tag>{error ? "Enqueued; its outcome is unknown" : "Enqueued"}</Tag>;
  const failure = data.task.state === "completed" ? undefined : lastError(data.task);
  return (
    <>
      <StateOfTask task={data.task} />
      {failure && <div class="error">{failure.summary ?? failure.message}</div>}
    </>
  );
}
