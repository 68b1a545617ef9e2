import { Ban, Boxes, Lock, SearchX } from "lucide";
import { post } from "../api";
import { showTasks } from "../filter";
import { count, duration, num, quote, word } from "../format";
import { useGet } from "../query";
import { href, type Route } from "../route";
import type { Batch, BatchCallback, TaskState } from "../schema";
import { ActionButton } from "../ui/action";
import { Button, Empty, Fact, Facts, Page, Panel, Pending, State, Tag, When } from "../ui/basics";
import { ask } from "../ui/dialog";
import { Share } from "../ui/share";

const counts = (b: Batch) => ({
  waiting: num(b.waiting),
  running: num(b.running),
  completed: num(b.completed),
  cancelled: num(b.cancelled),
  deleted: num(b.deleted),
  dead_letter: num(b.dead_letter),
});

export function Batches({ route }: { route: Route }) {
  const id = route.path[1];
  return id ? <One id={id} /> : <All />;
}

function All() {
  const { data, error } = useGet("batches", { limit: 1000 });
  return (
    <Page title="Batches">
      {!data ? (
        <Pending error={error} />
      ) : data.batches.length === 0 ? (
        <Empty icon={Boxes} title="No batches">
          <p>A batch counts tasks that belong together, and enqueues another one when they have ended.</p>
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
                {data.batches.toReversed().map((b) => (
                  <tr key={b.id}>
                    <th scope="row">
                      <a href={href(["batches", b.id])}>{b.name || b.id}</a>
                    </th>
                    <td>
                      <State of={b.state} />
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
          {data.next_cursor && (
            <p class="none">
              The first {count(data.batches.length)} that were created. The command line lists them all: rowlock batch list.
            </p>
          )}
        </Panel>
      )}
    </Page>
  );
}

function One({ id }: { id: string }) {
  const { data, error } = useGet("batches/{id}", { id }, { every: 2000 });
  if (error && !error.transient && !data)
    return (
      <Empty icon={SearchX} title="This batch isn't there">
        <p>It is kept for a day after it has ended.</p>
        <a href={href("batches")}>All batches</a>
      </Empty>
    );
  if (!data) return <Pending error={error} />;
  const b = data.batch;
  const show = (state: TaskState) => showTasks({ state, where: [`batch_id == ${quote(b.id)}`] });
  return (
    <Page
      above={<a href={href("batches")}>Batches</a>}
      title={
        <>
          {b.name || b.id} <State of={b.state} />
        </>
      }
      actions={
        b.state !== "ended" && (
          <>
            {b.state === "open" && (
              <ActionButton
                needs="produce"
                icon={Lock}
                run={(request_id) => post("batches/{id}:close", { id, request_id })}
                done="Batch closed"
              >
                Close
              </ActionButton>
            )}
            <Button
              needs="operate"
              icon={Ban}
              onClick={() =>
                ask({
                  title: "Cancel this batch?",
                  text: "It is closed, and its tasks that wait or run are cancelled. Dead letters stay.",
                  action: "Cancel the batch",
                  danger: true,
                  run: (request_id) => post("batches/{id}:cancel", { id, request_id }),
                  done: "Its tasks are being cancelled",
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
      <div class="columns panels">
        <Panel title="Tasks">
          <Facts>
            <Fact name="Waiting">{count(b.waiting)}</Fact>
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
        <Panel title="Then">
          <Facts>
            <Then name="When all have completed" of={b.on_success} />
            <Then name="At the first dead letter" of={b.on_death} />
            <Then name="When all have ended" of={b.on_complete} />
            <Fact name="Created">
              <When at={b.created_at} />
            </Fact>
            <Fact name="Ended">{b.ended_at && <When at={b.ended_at} />}</Fact>
            <Fact name="Closes by itself">{b.state === "open" && `after ${duration(b.idle_timeout_seconds)} without a task`}</Fact>
          </Facts>
        </Panel>
      </div>
    </Page>
  );
}

function Then({ name, of }: { name: string; of: BatchCallback | undefined }) {
  if (!of) return null;
  return (
    <Fact name={name}>
      {of.task_id ? <a href={href(["tasks", of.task_id])}>{of.kind || of.queue}</a> : of.kind || of.queue}{" "}
      <Tag tone={of.error ? "bad" : ""}>{word(of.state)}</Tag>
      {of.error && <div class="faint">{of.error.message}</div>}
    </Fact>
  );
}
