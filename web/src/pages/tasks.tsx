import { Ban, ListChecks, Plus, RotateCcw, Trash2, X } from "lucide";
import type { ComponentChildren } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { may } from "../access";
import { get, type Params, post } from "../api";
import { ChooseQueue } from "../choose-queue";
import { useCounted } from "../counted";
import { type Filter, finished, isNarrow, listQuery, readFilter, selection, showTasks, states } from "../filter";
import { count, num, plural, word } from "../format";
import type { Failure } from "../http";
import { operate } from "../operate";
import { type Loaded, useGet, usePoll } from "../query";
import { holds } from "../queue-marks";
import { go, href, type Route } from "../route";
import type { Queue, Task } from "../schema";
import { newTask } from "../task-form";
import { TaskRow } from "../task-rows";
import { Button, Empty, Page, Pending, Problem } from "../ui/basics";
import { ask } from "../ui/dialog";
import { FilterBar } from "../ui/filter-bar";
import { note } from "../ui/notes";
import { Tabs } from "../ui/tabs";
import { isTyping } from "../ui/typing";
import { useVirtual } from "../ui/virtual";
import { Views } from "../views";
import "./tasks.css";

interface TaskList {
  tasks: Task[];
  next_cursor: string;
}

export function Tasks({ route }: { route: Route }) {
  const filter = readFilter(route);
  const change = (next: Partial<Filter>) => go(showTasks({ ...filter, ...next }), true);
  const { counts, queues } = useCounts(filter);
  const key = JSON.stringify(filter);
  return (
    <Page
      title="Tasks"
      actions={
        <Button needs="produce" queue={filter.queue} icon={Plus} look="main" onClick={() => newTask(filter.queue)}>
          New task
        </Button>
      }
    >
      <Views filter={filter} />
      <FilterBar filter={filter} change={change} />
      <div class="bar">
        <Tabs
          label="State"
          at={filter.state}
          choose={(state) => change({ state: state as Filter["state"] })}
          of={["" as const, ...states].map((s) => ({ id: s, name: s ? word(s) : "Unfinished", count: counts[s] }))}
        />
      </div>
      <List key={key} filter={filter} held={new Map(queues.map((q) => [q.name, holds(q)]))} />
    </Page>
  );
}

/** How many tasks there are by state, and their queues. A queue's numbers are known; for a narrower filter the shown state is counted. */
function useCounts(f: Filter): { counts: Record<string, ComponentChildren>; queues: Queue[] } {
  const narrow = isNarrow(f);
  const wanted = !(narrow && finished(f.state));
  const one = useGet("queues/{name}", wanted && f.queue ? { name: f.queue } : null, { every: 3000 }).data;
  const every = useGet("queues", wanted && !f.queue ? { limit: 1000 } : null, { every: 3000 }).data;
  const queues = { data: one ? [one.queue] : every?.queues };
  const action = finished(f.state) ? "delete" : "cancel";
  const counted = useCounted(action, narrow || finished(f.state) ? selection(f) : null, 5000);
  const last = useRef<Record<string, ComponentChildren>>({}); // what is shown until the new counts are there, so that nothing jumps
  const all = queues.data ?? [];
  if (narrow ? !counted.data : !queues.data) return { counts: last.current, queues: all };
  const out: Record<string, ComponentChildren> = {};
  if (!narrow) {
    let sum = 0;
    for (const state of ["scheduled", "blocked", "pending", "running", "dead_letter"] as const) {
      const n = all.reduce((n, q) => n + num(q[state]), 0);
      sum += n;
      out[state] = count(n);
    }
    out[""] = count(sum);
  }
  if (counted.data)
    out[f.state] = counted.data.complete ? count(counted.data.matched) : <AtLeast n={counted.data.matched} counting={counted.counting} />;
  last.current = out;
  return { counts: out, queues: all };
}

/** What is known of a number. */
const AtLeast = ({ n, counting }: { n: string; counting: boolean }) => (
  <span title={`At least ${count(n)}${counting ? ": the others are being counted" : ""}`} aria-busy={counting}>
    {counting && n === "0" ? "…" : `${count(n)}+`}
  </span>
);

/** A page ends early if few of many tasks match. The following pages are then polled, up to about a second of them. */
function useFirstPage(query: Params<"get", "tasks"> | null): Loaded<TaskList> {
  const first = useGet("tasks", query, { every: 2000 });
  const short = first.data?.next_cursor && first.data.tasks.length < 25;
  const load = async (signal: AbortSignal) => {
    const list = await get("tasks", { ...query }, signal);
    for (let pages = 1; list.next_cursor && list.tasks.length < 25 && pages < 50; pages++) {
      const next = await get("tasks", { ...query, cursor: list.next_cursor }, signal);
      list.tasks.push(...next.tasks);
      list.next_cursor = next.next_cursor;
    }
    return list;
  };
  const longer = usePoll(short ? ["tasks", query] : null, load, { every: 2000 });
  return short ? longer : first;
}

const narrowScreen = matchMedia("(max-width: 760px)");

function List({ filter, held }: { filter: Filter; held: Map<string, string> }) {
  const query = { ...listQuery(filter), newest_first: true, omit_payload: true, limit: 100 };
  const [older, setOlder] = useState<TaskList | null>(null); // once there is a second page, the list stands still
  const first = useFirstPage(older ? null : query);
  const [selected, select] = useState<ReadonlySet<string>>(new Set());
  const at = useRef(-1); // the row that the keys are about
  const list = older ?? first.data;
  const [more, setMore] = useState<{ busy: boolean; error?: Failure }>({ busy: false });

  const body = useRef<HTMLTableSectionElement>(null);
  const [margin, setMargin] = useState(0);
  useLayoutEffect(() => setMargin(body.current ? body.current.getBoundingClientRect().top + scrollY : 0), [list === undefined]);
  const height = narrowScreen.matches ? 58 : 41;
  const rows = list?.tasks ?? [];
  const virtual = useVirtual(rows.length, height, margin);
  const items = virtual.getVirtualItems();
  const last = items.at(-1);

  const load = async () => {
    if (!list?.next_cursor || more.busy) return;
    setMore({ busy: true });
    try {
      const next = await get("tasks", { ...query, cursor: list.next_cursor });
      setOlder({ tasks: [...list.tasks, ...next.tasks], next_cursor: next.next_cursor });
      setMore({ busy: false });
    } catch (e) {
      setMore({ busy: false, error: e as Failure });
    }
  };
  // A page may be short, and still have a next one.
  useEffect(() => {
    if (
      list?.next_cursor &&
      !more.error &&
      (last ? last.index >= rows.length - 15 : rows.length === 0) &&
      (scrollY > 0 || rows.length < 20)
    )
      void load();
  });

  const toggle = (id: string) => {
    const next = new Set(selected);
    if (!next.delete(id)) next.add(id);
    select(next);
  };
  useEffect(() => {
    const pressed = (e: KeyboardEvent) => {
      if (e.ctrlKey || e.metaKey || e.altKey || isTyping(e.target)) return;
      const step = { j: 1, k: -1 }[e.key];
      if (step && rows.length) {
        const next = Math.min(Math.max(at.current + step, 0), rows.length - 1);
        at.current = next;
        virtual.scrollToIndex(next);
        requestAnimationFrame(() => document.getElementById(`row-${rows[next]?.id}`)?.focus());
      } else if (e.key === "x" && rows[at.current]) toggle(rows[at.current]?.id ?? "");
      else if (e.key === "Escape" && selected.size) select(new Set());
      else return;
      e.preventDefault();
    };
    addEventListener("keydown", pressed);
    return () => removeEventListener("keydown", pressed);
  });

  if (first.error?.status === 403 && !filter.queue && filter.where.length === 0)
    return <ChooseQueue to={(queue) => showTasks({ ...filter, queue })} />;
  if (!list) return <Pending error={first.error} rows={12} />;
  if (rows.length === 0 && !list.next_cursor)
    return (
      <Empty icon={ListChecks} title="No tasks match">
        {filter.state || filter.queue || isNarrow(filter) ? (
          <a href={href("tasks")}>Show all that haven't finished</a>
        ) : (
          <p>
            All tasks have finished. See what was <a href={showTasks({ state: "completed" })}>completed</a>.
          </p>
        )}
      </Empty>
    );
  const start = items[0]?.start ?? margin;
  const end = last?.end ?? margin;
  const allShown = rows.length > 0 && rows.every((t) => selected.has(t.id));
  return (
    <>
      {first.error && !older && !first.error.transient && <Problem error={first.error} />}
      <div class="list">
        <table class="tasks" aria-rowcount={list.next_cursor ? -1 : rows.length}>
          <thead>
            <tr>
              <th class="box">
                <input
                  type="checkbox"
                  aria-label="Select all that are shown"
                  checked={allShown}
                  onChange={() => select(new Set(allShown ? [] : rows.map((t) => t.id)))}
                />
              </th>
              <th class="what">Task</th>
              <th class="where">Queue</th>
              <th class="how">State</th>
              <th class="detail">Detail</th>
              <th class="n when">{finished(filter.state) ? "Ended" : "Enqueued"}</th>
            </tr>
          </thead>
          <tbody ref={body}>
            <Gap height={start - margin} />
            {items.map((item) => {
              const t = rows[item.index];
              return (
                t && (
                  <TaskRow
                    key={t.id}
                    task={t}
                    held={held.get(t.queue)}
                    class={selected.has(t.id) ? "selected" : ""}
                    aria-rowindex={item.index + 1}
                    focused={() => (at.current = item.index)}
                  >
                    <td class="box">
                      <input type="checkbox" aria-label={`Select ${t.id}`} checked={selected.has(t.id)} onChange={() => toggle(t.id)} />
                    </td>
                  </TaskRow>
                )
              );
            })}
            <Gap height={virtual.getTotalSize() - (end - margin)} />
          </tbody>
        </table>
      </div>
      <div class="after">
        {more.error && <Problem error={more.error} />}
        {list.next_cursor && (
          <Button onClick={load} disabled={more.busy}>
            {more.busy ? "Loading…" : "Load more"}
          </Button>
        )}
        {older && (
          <Button
            look="quiet"
            onClick={() => {
              setOlder(null);
              scrollTo(0, 0);
            }}
          >
            Back to the newest
          </Button>
        )}
      </div>
      {selected.size > 0 && (
        <Bulk
          filter={filter}
          tasks={rows.filter((t) => selected.has(t.id))}
          clear={() => select(new Set())}
          changed={() => setOlder(null)}
        />
      )}
    </>
  );
}

/** Stands for the rows that aren't drawn. */
const Gap = ({ height }: { height: number }) =>
  height > 0 ? (
    // biome-ignore lint/a11y/noAriaHiddenOnFocusable: a row is not focusable
    <tr class="gap" aria-hidden="true">
      <td style={{ height: `${height}px` }} />
    </tr>
  ) : null;

function Bulk({ filter, tasks, clear, changed }: { filter: Filter; tasks: Task[]; clear: () => void; changed: () => void }) {
  const ids = tasks.map((t) => t.id);
  const some = plural(ids.length, "task");
  const apply = async (call: "retry" | "cancel" | "delete", request: string) => {
    let bad: string[] = [];
    for (let i = 0; i < ids.length; i += 1000) {
      const { results } = await post(`tasks:${call}`, { ids: ids.slice(i, i + 1000), request_id: `${request}-${i}` });
      bad = bad.concat(results.flatMap((r) => (r.error ? [r.error.message] : [])));
    }
    clear();
    changed();
    if (bad.length) note(`${plural(bad.length, "task")} stayed as before: ${bad[0]}`, true);
  };
  const all = (action: "retry" | "cancel" | "delete") => operate({ action, selection: selection(filter), what: "all that match" });
  const canRetry = tasks.some((t) => t.state === "dead_letter" || t.state === "scheduled" || finished(t.state));
  const canCancel = tasks.some((t) => !finished(t.state));
  return (
    <div class="bulk" role="toolbar" aria-label="Selected tasks">
      <b>{some}</b>
      {canRetry && (
        <Button
          needs="operate"
          small
          icon={RotateCcw}
          onClick={() =>
            ask({
              title: `Retry ${some}?`,
              text: "They run at once, with all their attempts.",
              action: "Retry",
              run: (id) => apply("retry", id),
              done: `Retried ${some}`,
            })
          }
        >
          Retry
        </Button>
      )}
      {canCancel && (
        <Button
          needs="produce"
          small
          icon={Ban}
          onClick={() =>
            ask({
              title: `Cancel ${some}?`,
              text: "Workers that run them are told to stop.",
              action: "Cancel them",
              danger: true,
              run: (id) => apply("cancel", id),
              done: `Cancelled ${some}`,
            })
          }
        >
          Cancel
        </Button>
      )}
      <Button
        needs="operate"
        small
        icon={Trash2}
        onClick={() =>
          ask({
            title: `Delete ${some}?`,
            text: "They are gone for good, with their payloads.",
            action: "Delete",
            danger: true,
            run: (id) => apply("delete", id),
            done: `Deleted ${some}`,
          })
        }
      >
        Delete
      </Button>
      <span class="rule" />
      <label hidden={!may("operate", filter.queue || "*")}>
        <span class="hidden">Change all tasks that match the filter</span>
        <select
          value=""
          onChange={(e) => {
            const action = e.currentTarget.value as "retry" | "cancel" | "delete" | "";
            e.currentTarget.value = "";
            if (action) all(action);
          }}
        >
          <option value="">All that match…</option>
          {!finished(filter.state) && (!filter.state || ["dead_letter", "scheduled"].includes(filter.state)) && (
            <option value="retry">Retry all</option>
          )}
          {!finished(filter.state) && <option value="cancel">Cancel all</option>}
          {filter.state !== "running" && <option value="delete">Delete all</option>}
        </select>
      </label>
      <Button small look="quiet" icon={X} aria-label="Clear the selection" onClick={clear} />
    </div>
  );
}
