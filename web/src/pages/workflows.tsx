import { layout as arrange, graphlib } from "@dagrejs/dagre";
import { Ban, RotateCcw, SearchX, Workflow as WorkflowIcon } from "lucide";
import { useMemo, useState } from "preact/hooks";
import { get, post } from "../api";
import { duration, plural, quote, word } from "../format";
import { operate } from "../operate";
import { useGet } from "../query";
import { href, type Route } from "../route";
import type { ListWorkflowsResponse, Selection, Task } from "../schema";
import { unix, useNow } from "../time";
import { Button, Empty, Page, Panel, Pending, State, When } from "../ui/basics";
import { ask } from "../ui/dialog";
import { Share } from "../ui/share";
import "./workflows.css";

export function Workflows({ route }: { route: Route }) {
  const id = route.path[1];
  return id ? <One id={id} /> : <All />;
}

function All() {
  const { data, error } = useGet("workflows", { limit: 100 });
  const [older, setOlder] = useState<Pick<ListWorkflowsResponse, "workflows" | "next_cursor"> | null>(null);
  const rest = older ? older.next_cursor : data?.next_cursor;
  const more = async () => {
    const next = await get("workflows", { limit: 100, cursor: rest });
    setOlder({ workflows: [...(older?.workflows ?? []), ...next.workflows], next_cursor: next.next_cursor });
  };
  const first = data?.workflows ?? [];
  const seen = new Set(first.map((w) => w.id));
  const all = [...first, ...(older?.workflows ?? []).filter((w) => !seen.has(w.id))];
  return (
    <Page title="Workflows">
      {!data ? (
        <Pending error={error} />
      ) : all.length === 0 ? (
        <Empty icon={WorkflowIcon} title="No workflows yet">
          <p>A workflow is tasks that depend on each other and are enqueued together.</p>
        </Empty>
      ) : (
        <>
          <Panel flush>
            <div class="scroll">
              <table data-spare="4 5">
                <thead>
                  <tr>
                    <th>Workflow</th>
                    <th>State</th>
                    <th>Tasks</th>
                    <th class="n">Enqueued</th>
                    <th class="n">Took</th>
                  </tr>
                </thead>
                <tbody>
                  {all.map((w) => (
                    <tr key={w.id}>
                      <th scope="row">
                        <a href={href(["workflows", w.id])}>{w.name || w.id}</a>
                      </th>
                      <td>
                        <State of={w.state} />
                      </td>
                      <td>
                        <Share counts={w.counts ?? {}} total={w.tasks} />
                      </td>
                      <td class="n">
                        <When at={w.created_at} />
                      </td>
                      <td class="n">{w.ended_at ? duration(unix(w.ended_at) - unix(w.created_at)) : "–"}</td>
                    </tr>
                  ))}
                </tbody>
              </table>
            </div>
          </Panel>
          {rest && (
            <div class="after">
              <Button onClick={more}>Load more</Button>
            </div>
          )}
        </>
      )}
    </Page>
  );
}

function One({ id }: { id: string }) {
  const { data, error } = useGet("workflows/{id}", { id, with_tasks: true }, { every: 2000 });
  if (error && !error.transient && !data)
    return (
      <Empty icon={SearchX} title="This workflow isn't there">
        <p>It is kept for a day after the last of its tasks has ended.</p>
        <a href={href("workflows")}>All workflows</a>
      </Empty>
    );
  if (!data) return <Pending error={error} />;
  const w = data.workflow;
  const failed: Selection = { states: ["dead_letter"], where: `workflow_id == ${quote(w.id)}` };
  const cancel = () =>
    ask({
      title: "Cancel this workflow?",
      text: "All of its tasks that haven't ended are cancelled. Dead letters stay.",
      action: "Cancel the workflow",
      danger: true,
      run: (request_id) => post("workflows/{id}:cancel", { id, request_id }),
      done: "Its tasks are being cancelled",
    });
  return (
    <Page
      above={<a href={href("workflows")}>Workflows</a>}
      title={
        <>
          {w.name || w.id} <State of={w.state} />
        </>
      }
      actions={
        <>
          {Boolean(w.counts?.dead_letter) && (
            <Button
              needs="operate"
              icon={RotateCcw}
              onClick={() => operate({ action: "retry", selection: failed, what: `what failed in ${w.name || "this workflow"}` })}
            >
              Retry
            </Button>
          )}
          {w.state === "running" && (
            <Button needs="produce" icon={Ban} onClick={cancel} disabled={w.cancelling}>
              {w.cancelling ? "Is being cancelled" : "Cancel"}
            </Button>
          )}
        </>
      }
    >
      <p class="lead">
        {plural(w.tasks, "task")}, enqueued <When at={w.created_at} />
        {w.ended_at && `, took ${duration(unix(w.ended_at) - unix(w.created_at))}`}
      </p>
      <Panel flush>
        <Graph tasks={data.tasks} />
      </Panel>
      <Panel title="Over time" flush>
        <Waterfall tasks={data.tasks} />
      </Panel>
    </Page>
  );
}

interface Point {
  x: number;
  y: number;
}

const size = { width: 176, height: 48 };

/** Places the tasks by what waits for what; anew only when that changes, not with their states. */
function usePlaces(tasks: Task[]) {
  const shape = tasks.map((t) => `${t.id}:${parents(t).map((p) => p.task_id)}`).join();
  return useMemo(() => {
    const graph = new graphlib.Graph();
    graph.setGraph({ rankdir: "LR", nodesep: 14, ranksep: 44, marginx: 20, marginy: 20 });
    graph.setDefaultEdgeLabel(() => ({}));
    const there = new Set(tasks.map((t) => t.id));
    for (const t of tasks) graph.setNode(t.id, { ...size });
    for (const t of tasks) for (const p of parents(t)) if (there.has(p.task_id)) graph.setEdge(p.task_id, t.id, { when: p.when });
    arrange(graph);
    const { width = 0, height = 0 } = graph.graph() as { width?: number; height?: number };
    return {
      width,
      height,
      nodes: tasks.map((t) => ({ id: t.id, ...(graph.node(t.id) as { x: number; y: number }) })),
      edges: graph.edges().map((e) => {
        const { points, when } = graph.edge(e) as { points: Point[]; when: string };
        const [from, to] = [graph.node(e.v) as Point, graph.node(e.w) as Point];
        // From side to side; what lies between only matters where the edge goes round other tasks.
        const around = points.length > 3 ? points.slice(1, -1) : [];
        return {
          from: e.v,
          to: e.w,
          when,
          points: [{ x: from.x + size.width / 2, y: from.y }, ...around, { x: to.x - size.width / 2, y: to.y }],
        };
      }),
    };
  }, [shape]);
}

const parents = (t: Task) => (t.dependencies.length ? t.dependencies : t.depends_on.map((task_id) => ({ task_id, when: "success" })));

function Graph({ tasks }: { tasks: Task[] }) {
  const { width, height, nodes, edges } = usePlaces(tasks);
  const byID = new Map(tasks.map((t) => [t.id, t]));
  return (
    <div class="graph" tabIndex={0} role="group" aria-label="The tasks and what they wait for">
      <svg width={width} height={height} viewBox={`0 0 ${width} ${height}`}>
        <title>Steps</title>
        {edges.map((e) => (
          <path
            key={e.from + e.to}
            class={`edge ${e.when === "failure" ? "on-failure" : byID.get(e.from)?.state === "completed" ? "passed" : ""}`}
            d={curve(e.points)}
          >
            {e.when === "failure" && <title>Runs if the one before fails</title>}
          </path>
        ))}
        {nodes.map((n) => {
          const t = byID.get(n.id);
          if (!t) return null;
          const name = cut(t.ref || t.kind || t.id, 20);
          const below = cut(t.ref && t.kind ? t.kind : t.queue, 24);
          return (
            <a key={n.id} href={href(["tasks", n.id])}>
              <g transform={`translate(${n.x - size.width / 2} ${n.y - size.height / 2})`} class={`node is-${t.state}`}>
                <title>{`${t.ref || t.kind}: ${word(t.state)}`}</title>
                <rect width={size.width} height={size.height} rx="8" />
                <circle cx="16" cy="19" r="4" />
                <text x="28" y="23">
                  {name}
                </text>
                <text class="small" x="28" y="38">
                  {below}
                </text>
              </g>
            </a>
          );
        })}
      </svg>
    </div>
  );
}

const cut = (text: string, to: number) => (text.length > to ? `${text.slice(0, to - 1)}…` : text);

/** From the first point to the last, level at both ends. */
function curve(points: Point[]): string {
  const [a, ...rest] = points;
  if (!a) return "";
  let path = `M${a.x} ${a.y}`;
  let before = a;
  for (const p of rest) {
    const middle = (before.x + p.x) / 2;
    path += ` C${middle} ${before.y} ${middle} ${p.y} ${p.x} ${p.y}`;
    before = p;
  }
  return path;
}

/** When each task waited and ran. */
function Waterfall({ tasks }: { tasks: Task[] }) {
  const now = useNow();
  const from = Math.min(...tasks.map((t) => unix(t.enqueued_at)));
  const to = Math.max(...tasks.map((t) => unix(t.finished_at) || now));
  const span = Math.max(to - from, 0.001);
  const percent = (seconds: number) => `${(100 * Math.max(0, seconds)) / span}%`;
  const begun = (t: Task) => unix(t.started_at) || Infinity;
  return (
    <ul class="waterfall">
      {tasks
        .toSorted((a, b) => begun(a) - begun(b) || (a.id < b.id ? -1 : 1))
        .slice(0, 200)
        .map((t) => {
          const start = unix(t.started_at);
          const ran = start ? (unix(t.finished_at) || (t.state === "running" ? now : start)) - start : 0;
          return (
            <li key={t.id}>
              <a href={href(["tasks", t.id])}>{t.ref || t.kind || t.id}</a>
              <div class="lane">
                {t.errors.map((e) => (
                  <i
                    key={e.at}
                    class="is-failed"
                    title={`Attempt ${e.attempt}: ${e.message}`}
                    style={{ left: percent(unix(e.at) - from) }}
                  />
                ))}
                {start > 0 && <i class={`is-${t.state}`} style={{ left: percent(start - from), width: percent(ran) }} />}
              </div>
              <span>{start ? duration(ran) : word(t.state)}</span>
            </li>
          );
        })}
    </ul>
  );
}
