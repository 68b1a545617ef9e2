import { OctagonX, SearchX, SquareStack } from "lucide";
import { post } from "../api";
import { showTasks } from "../filter";
import { count, duration, num, plural, word } from "../format";
import { useGet } from "../query";
import { href, type Route } from "../route";
import type { Operation } from "../schema";
import { unix } from "../time";
import { Button, Empty, Fact, Facts, Page, Panel, Pending, State, When } from "../ui/basics";
import { ask } from "../ui/dialog";

export function Operations({ route }: { route: Route }) {
  const id = route.path[1];
  return id ? <One id={id} /> : <All />;
}

const verbs = { retry: "Retry", cancel: "Cancel", delete: "Delete" };
const over = (o: Operation) => o.state !== "running" && o.state !== "waiting_canary";

function scope({ selection: s }: Operation): string {
  const states = s.states?.length ? s.states.map((state) => word(state).toLowerCase()).join(", ") : "all tasks";
  return [states, s.kind && `of kind ${s.kind}`, s.queue && `in ${s.queue}`, s.where && `where ${s.where}`].filter(Boolean).join(" ");
}

function Progress({ of: o }: { of: Operation }) {
  const max = Math.max(num(o.expected), num(o.matched), 1);
  return (
    <progress max={max} value={over(o) && o.state === "done" ? max : num(o.matched)} aria-label={`${count(o.matched)} of ${count(max)}`} />
  );
}

function All() {
  const { data, error } = useGet("operations", { limit: 200 }, { every: 3000 });
  return (
    <Page title="Operations">
      {!data ? (
        <Pending error={error} />
      ) : data.operations.length === 0 ? (
        <Empty icon={SquareStack} title="No operations">
          <p>
            Whenever many tasks are retried, cancelled or deleted at once, the cluster does it step by step, and shows it here for a week.
          </p>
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
                {data.operations.map((o) => (
                  <tr key={o.id}>
                    <th scope="row" class="long">
                      <a href={href(["operations", o.id])}>{verbs[o.action]}</a> <span class="faint">{scope(o)}</span>
                    </th>
                    <td>
                      <State of={o.state} />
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
    </Page>
  );
}

function One({ id }: { id: string }) {
  const { data, error } = useGet("operations/{id}", { id }, { every: 1000 });
  if (error && !error.transient && !data)
    return (
      <Empty icon={SearchX} title="This operation isn't there">
        <p>Operations are kept for a week after they have ended.</p>
        <a href={href("operations")}>All operations</a>
      </Empty>
    );
  if (!data) return <Pending error={error} />;
  const o = data.operation;
  const abort = () =>
    ask({
      title: "Abort this operation?",
      text: `The ${plural(o.changed, "task")} that it has changed stay changed; the others stay as they are.`,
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
          {verbs[o.action]} {plural(Math.max(num(o.expected), num(o.matched)), "task")} <State of={o.state} />
        </>
      }
      actions={
        !over(o) && (
          <Button needs="operate" queue={o.selection.queue} icon={OctagonX} onClick={abort}>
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
      {o.state === "waiting_canary" && <p class="lead">The first tasks have been retried. The rest follows if they don't fail again.</p>}
      <div class="columns panels">
        <Panel title="Tasks">
          <Facts>
            <Fact name="Looked at">{count(o.visited)}</Fact>
            <Fact name="Matched">{count(o.matched)}</Fact>
            <Fact name="Changed">{count(o.changed)}</Fact>
            <Fact name="Changed by others first">{num(o.skipped) > 0 && count(o.skipped)}</Fact>
            <Fact name="Failed">{num(o.failed) > 0 && count(o.failed)}</Fact>
            <Fact name="Tried first">{o.canary_tasks > 0 && `${plural(o.canary_tasks, "task")}, ${o.canary_failed} failed again`}</Fact>
          </Facts>
        </Panel>
        <Panel title="Details">
          <Facts>
            <Fact name="Started">
              <When at={o.started_at} />
            </Fact>
            <Fact name="Took">{o.ended_at && duration(unix(o.ended_at) - unix(o.started_at))}</Fact>
            <Fact name="Pace">{o.rate > 0 ? `${count(o.rate)} a second at most` : "As fast as possible"}</Fact>
            <Fact name="Started by">{o.name}</Fact>
            <Fact name="Matches now">
              <a
                href={showTasks({
                  queue: o.selection.queue ?? "",
                  kind: o.selection.kind ?? "",
                  state: o.selection.states?.[0] ?? "",
                  where: o.selection.where ? [o.selection.where] : [],
                })}
              >
                Show the tasks
              </a>
            </Fact>
          </Facts>
        </Panel>
      </div>
      {o.errors.length > 0 && (
        <Panel title="The first that failed">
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
