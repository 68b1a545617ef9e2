import { OctagonX, SquareStack } from "lucide";
import { post } from "../api";
import { splitCutoff } from "../bulk/arrivals";
import { and, showTasks } from "../filter";
import { count, duration, num, plural, quote, word } from "../format";
import { useListing } from "../listing";
import { startedHere, verbs } from "../operate";
import { useGet, usePoll } from "../query";
import { href, type Route } from "../route";
import type { Operation } from "../schema";
import { FewTasks, fewTasks } from "../task-rows";
import { dateTime, unix } from "../time";
import { Button, Empty, Fact, Facts, Page, Panel, Pending, State, When } from "../ui/basics";
import { ask } from "../ui/dialog";
import { ListFooter } from "../ui/listing";
import { Unavailable } from "../ui/unavailable";

export function Operations({ route }: { route: Route }) {
  const id = route.path[1];
  return id ? <OperationPage id={id} /> : <OperationList />;
}

const ended = (o: Operation) => o.state !== "running" && o.state !== "waiting_canary";

/** A filter can quote payloads, and a cause quotes an error, so the server hides them from a viewer. */
const visible = (text = "") => (text === "[redacted]" ? "" : text);

const visibleFilter = (o: Operation) => splitCutoff(visible(o.selection.where)).where;

/** Describes the selected tasks. A cause stands for a filter, which names it only by its fingerprint. */
function scope({ selection: s, cause, excluded }: Operation): string {
  const states = s.states?.length ? s.states.map((state) => word(state).toLowerCase()).join(", ") : "all";
  const { where, cutoff } = splitCutoff(s.where ?? "");
  const condition = visible(cause) ? `with errors like “${cause}”` : where && `where ${where}`;
  const parts = [`${states} tasks`, s.kind && `of kind ${s.kind}`, s.queue && `in ${s.queue}`, condition];
  const limits = [excluded && `except ${plural(excluded, "task")}`, cutoff && `as of ${dateTime(cutoff)}`];
  return [parts.filter(Boolean).join(" "), ...limits].filter(Boolean).join(", ");
}

/** The expected count includes the tasks that are skipped, and their number is known only once the operation is done. */
function amount(o: Operation): string {
  if (o.state === "done") return plural(o.changed, "task");
  return `up to ${plural(Math.max(num(o.expected), num(o.matched)), "task")}`;
}

/** The state `done` means only that the operation has visited all tasks. */
function Outcome({ of: o }: { of: Operation }) {
  if (o.state !== "done") return <State of={o.state} />;
  if (num(o.changed) === 0) return <State of="incomplete" label="Nothing changed" />;
  return num(o.failed) > 0 ? <State of="incomplete" label={`${count(o.failed)} failed`} /> : <State of="done" />;
}

function Progress({ of: o }: { of: Operation }) {
  const max = Math.max(num(o.expected), num(o.matched), 1);
  return (
    <progress max={max} value={ended(o) && o.state === "done" ? max : num(o.matched)} aria-label={`${count(o.matched)} of ${count(max)}`} />
  );
}

function OperationList() {
  const { items, error, ...footer } = useListing("operations", (page) => page.operations, {});
  return (
    <Page title="Operations">
      {!items ? (
        <Pending error={error} />
      ) : items.length === 0 ? (
        <Empty icon={SquareStack} title="No operations">
          <p>An operation retries, cancels or deletes all tasks that match a filter. It is listed here for a week.</p>
        </Empty>
      ) : (
        <Panel flush>
          <div class="scroll">
            <table data-spare="3 5">
              <thead>
                <tr>
                  <th>Operation</th>
                  <th>State</th>
                  <th>Progress</th>
                  <th class="n">Changed</th>
                  <th class="n">Started</th>
                </tr>
              </thead>
              <tbody>
                {items.map((o) => (
                  <tr key={o.id}>
                    <th scope="row" class="long">
                      <a href={href(["operations", o.id])}>{verbs[o.action]}</a> <span class="faint">{scope(o)}</span>
                    </th>
                    <td>
                      <Outcome of={o} />
                    </td>
                    <td>
                      <Progress of={o} />
                    </td>
                    <td class="n">{count(o.changed)}</td>
                    <td class="n">
                      <When at={o.started_at} />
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

function OperationPage({ id }: { id: string }) {
  const { data, error } = useGet("operations/{id}", { id }, { every: 1000 });
  if (!data)
    return (
      <Unavailable error={error} what="operation" list="operations">
        Operations are kept for a week after they end.
      </Unavailable>
    );
  const o = data.operation;
  const abort = () =>
    ask({
      title: "Abort this operation?",
      text: `It has changed ${plural(o.changed, "task")}. Those changes are not undone.`,
      action: "Abort",
      danger: true,
      run: (request_id) => post("operations/{id}:abort", { id, request_id }),
      done: "Aborted",
    });
  return (
    <Page
      above={<a href={href("operations")}>Operations</a>}
      title={
        <>
          {verbs[o.action]} {amount(o)} <Outcome of={o} />
        </>
      }
      actions={
        !ended(o) && (
          <Button needs="AbortOperation" queue={o.selection.queue || "*"} icon={OctagonX} onClick={abort}>
            Abort
          </Button>
        )
      }
    >
      <p class="lead">{scope(o)}</p>
      {o.message && <div class="why">{o.message}</div>}
      <div class="wide-progress">
        <Progress of={o} />
      </div>
      {o.state === "waiting_canary" && (
        <p class="lead">The first tasks were retried. The operation continues once they have run without failing.</p>
      )}
      {o.state === "stopped" && o.canary_failed > 0 && <FailedAgain of={o} />}
      <div class="columns panels">
        <Panel title="Tasks">
          <Facts>
            <Fact name="Scanned">{count(o.visited)}</Fact>
            <Fact name="Matched">{count(o.matched)}</Fact>
            <Fact name="Changed">{count(o.changed)}</Fact>
            <Fact name="Skipped (changed by others)">{num(o.skipped) > 0 && count(o.skipped)}</Fact>
            <Fact name="Skipped (dependency failed)">{num(o.dependency_failed) > 0 && count(num(o.dependency_failed))}</Fact>
            <Fact name="Skipped (key held; retry again)">{num(o.key_held) > 0 && count(num(o.key_held))}</Fact>
            <Fact name="Skipped (outdated)">{num(o.outdated) > 0 && count(num(o.outdated))}</Fact>
            <Fact name="Failed">{num(o.failed) > 0 && count(o.failed)}</Fact>
            <Fact name="Last canary stage">
              {o.canary_tasks > 0 && `${plural(o.canary_tasks, "task")}, ${o.canary_failed} failed again`}
            </Fact>
          </Facts>
        </Panel>
        <Panel title="Details">
          <Facts>
            <Fact name="Started">
              <When at={o.started_at} />
            </Fact>
            <Fact name="Duration">{o.ended_at && duration(unix(o.ended_at) - unix(o.started_at))}</Fact>
            <Fact name="Rate">{o.rate > 0 ? `Up to ${count(o.rate)} per second` : "No limit"}</Fact>
            <Fact name={o.name.endsWith(startedHere) ? "Started by" : "Name"}>{o.name}</Fact>
            <Fact name="Filter">{visible(o.cause) && <code class="wrap">{visibleFilter(o)}</code>}</Fact>
            <Fact name="Current matches">
              <a
                href={showTasks({
                  queue: o.selection.queue ?? "",
                  kind: o.selection.kind ?? "",
                  state: o.selection.states?.length === 1 ? o.selection.states[0] : "",
                  where: [visibleFilter(o)].filter(Boolean),
                })}
              >
                {o.selection.where && !visible(o.selection.where) ? "Show the tasks, without the hidden filter" : "Show the tasks"}
              </a>
            </Fact>
          </Facts>
        </Panel>
      </div>
      {o.errors.length > 0 && (
        <Panel title="First errors">
          <ul>
            {o.errors.map((e) => (
              <li key={e.task_id}>
                <a href={href(["tasks", e.task_id])}>{e.task_id}</a> {e.error?.message}
              </li>
            ))}
          </ul>
        </Panel>
      )}
    </Page>
  );
}

/** The selected tasks that have failed since the operation started. The server does not keep the IDs of a canary. */
function FailedAgain({ of: o }: { of: Operation }) {
  const { queue, kind } = o.selection;
  const where = visibleFilter(o);
  const start = `timestamp(${quote(o.started_at ?? "")})`;
  const retried = `enqueued_at < ${start} && failed_at >= ${start}`;
  const { data, error } = usePoll(
    ["failed again", o.id],
    async (signal) => {
      const find = (where: string) => fewTasks({ queue, kind, since: o.started_at, where }, signal);
      const same = await find(and([where, retried]));
      return same.length ? same : find(retried); // a different error no longer matches the filter
    },
    { every: 10_000 },
  );
  return (
    <Panel
      title="Failed again"
      flush
      actions={<a href={showTasks({ queue, kind, on: "failed", from: o.started_at })}>All failures since</a>}
    >
      {!data ? <Pending error={error} rows={1} /> : data.length ? <FewTasks tasks={data} queue /> : <p class="none">None found.</p>}
    </Panel>
  );
}
