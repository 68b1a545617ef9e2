// The list on the tasks page. Only the rows in the viewport are rendered.

import { ListChecks, Pause, Play } from "lucide";
import type { ComponentChildren } from "preact";
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { BulkBar } from "../bulk/bar";
import type { Choice } from "../bulk/choice";
import { type Filter, finished, isExpression, needsScan, payloadValue, showTasks } from "../filter";
import { count, num, plural } from "../format";
import { useIsHeld } from "../keys/hold";
import { useGet } from "../query";
import { holds } from "../queue-marks";
import { go, href } from "../route";
import type { Queue, Task } from "../schema";
import { TaskRow } from "../task-rows";
import { sortTasks, type TaskSearch, useTaskSearch } from "../task-search";
import { dateTime } from "../time";
import type { Range } from "../time-range";
import { Button, Empty, Pending, Problem } from "../ui/basics";
import { AsOf } from "../ui/listing";
import { isTyping } from "../ui/typing";
import { useVirtual } from "../ui/virtual";
import "./task-list.css";

/** Sorting happens in the browser, so a sorted list first loads this many rows. */
const sortedRows = 1000;

interface Props {
  filter: Filter;
  range: Range;
  queues: Map<string, Queue>;
  choice: Choice;
  choose: (choice: Choice) => void;
}

export function TaskList({ children, ...props }: Props & { children: ComponentChildren }) {
  const { filter, choice, choose } = props;
  const search = useTaskSearch(choice.search, needsScan(filter), !choice.isEmpty);
  const { list, error, searching } = search;
  const rows = useMemo(() => sortTasks(list?.tasks ?? [], filter.sort), [list, filter.sort]);
  useEffect(() => {
    if (filter.sort && !search.paused) search.extend(sortedRows);
  }, [filter.sort, search.paused]);
  const resume = () => {
    choose(choice.only([]));
    search.resume();
  };
  return (
    <>
      <div class="refine">
        {children}
        <div class="scan last">
          <Progress search={search} sorted={filter.sort !== ""} />
          {!searching && <AsOf at={search.asOf} />}
          <Button small icon={search.paused ? Play : Pause} disabled={!list} onClick={search.paused ? resume : search.pause}>
            {search.paused ? "Resume updates" : "Pause updates"}
          </Button>
        </div>
      </div>
      {!list || (rows.length === 0 && searching) ? (
        <Pending error={error} rows={8} />
      ) : rows.length === 0 && !list.next_cursor ? (
        <NoMatches filter={filter} />
      ) : (
        <Table {...props} rows={rows} search={search} />
      )}
      {list?.next_cursor && !searching && (
        <div class="after">
          {error && <Problem error={error} />}
          <Button onClick={() => search.extend(rows.length + (filter.sort ? sortedRows : 100))}>Load more</Button>
        </div>
      )}
      {!choice.isEmpty && <BulkBar {...props} changed={resume} />}
    </>
  );
}

function Progress({ search: { list, searching, stop }, sorted }: { search: TaskSearch; sorted: boolean }) {
  if (!list?.next_cursor) return null;
  if (!searching) return sorted ? <span>Sorted within the first {plural(list.tasks.length, "task")}</span> : null;
  const total = Math.max(num(list.total), num(list.visited));
  return (
    <>
      <progress max={total} value={num(list.visited)} aria-label="Search progress" />
      <span>
        Searched {count(list.visited)} of {plural(total, "task")}
      </span>
      <Button small look="quiet" onClick={stop}>
        Stop
      </Button>
    </>
  );
}

function NoMatches({ filter: f }: { filter: Filter }) {
  if (!needsScan(f) && !f.state && !f.queue && !f.kind) return <Empty icon={ListChecks} title="No tasks yet" />;
  const expression = f.where.find(payloadValue);
  const text = expression && payloadValue(expression);
  return (
    <Empty icon={ListChecks} title="No tasks match">
      {(!f.state || finished(f.state)) && <Retention queue={f.queue} />}
      {text && (
        <p>
          An expression compares one field and its type: 4711 is not "4711".{" "}
          <a href={showTasks({ ...f, where: f.where.filter((w) => w !== expression), text })}>Search for {text}</a>
        </p>
      )}
      {isExpression(f.text) && <p>This was searched for as text, because it is not a valid expression.</p>}
      {f.text && !isExpression(f.text) && (
        <a href={showTasks({ ...f, text: "", signal: f.text })}>Show tasks that wait for the signal “{f.text}”</a>
      )}
      {f.text && <p>Encrypted payloads are not searched, nor are payloads and errors that your token may not read.</p>}
      {f.state === "dead_letter" && (f.from || f.to) && <p>Charts also count dead letters that have since been retried or deleted.</p>}
      {f.on === "failed" && f.to && (
        <p>
          A task is listed under its last failure. <a href={showTasks({ ...f, to: "" })}>Include tasks that failed again later</a>
        </p>
      )}
      {f.state && <a href={showTasks({ ...f, state: "" })}>Search all states</a>}
      {(f.from || f.to) && <a href={showTasks({ ...f, from: "", to: "" })}>Search any time</a>}
      <a href={href("tasks")}>Show all tasks</a>
    </Empty>
  );
}

/** Explains that finished tasks expire, so that nobody concludes that a task never ran. */
function Retention({ queue }: { queue: string }) {
  // Without a filter, the list starts at the oldest task and reads little else.
  const { data } = useGet("tasks", queue ? { queue, states: ["completed", "cancelled"], limit: 1, omit_payload: true } : null);
  const oldest = data?.tasks[0]?.finished_at;
  return (
    <p>
      Finished tasks expire by age and size, so a task that ran earlier may no longer be found.
      {oldest && ` The oldest retained task of queue ${queue} finished on ${dateTime(oldest)}.`}
      {data?.tasks.length === 0 && !data.next_cursor && ` Queue ${queue} has no finished tasks.`}
    </p>
  );
}

const phone = matchMedia("(max-width: 760px)");

function useRowHeight(): number {
  const [narrow, set] = useState(phone.matches);
  useEffect(() => {
    const changed = () => set(phone.matches);
    phone.addEventListener("change", changed);
    return () => phone.removeEventListener("change", changed);
  }, []);
  return narrow ? 116 : 54;
}

interface TableProps extends Props {
  rows: Task[];
  search: TaskSearch;
}

function Table({ filter, queues, rows, search, choice, choose }: TableProps) {
  const body = useRef<HTMLTableSectionElement>(null);
  const [margin, setMargin] = useState(0);
  useLayoutEffect(() => setMargin(Math.round((body.current?.getBoundingClientRect().top ?? 0) + scrollY)));
  const virtual = useVirtual(rows.length, useRowHeight(), margin);
  const items = virtual.getVirtualItems();
  const nearEnd = scrollY > 0 && (items.at(-1)?.index ?? 0) >= rows.length - 5;
  useEffect(() => {
    if (nearEnd && !filter.sort && !search.error) search.extend(rows.length + 1);
  }, [nearEnd, rows.length]);

  const pendingIn = new Set(rows.filter((t) => t.state === "pending").map((t) => t.queue));
  const isHeld = useIsHeld([...pendingIn].filter((name) => num(queues.get(name)?.held) > 0));
  const whyPending = (t: Task, queue: Queue | undefined) => (isHeld(t) ? "Held" : queue && holds(queue));

  const toggle = (row: Task) => choose(choice.mark([row], !choice.has(row)));
  const current = useRef(-1); // the row that the keys act on
  useLayoutEffect(() => {
    const pressed = (e: KeyboardEvent) => {
      if (e.ctrlKey || e.metaKey || e.altKey || isTyping(e.target)) return;
      const step = { j: 1, k: -1 }[e.key];
      const row = rows[current.current];
      if (step && rows.length) {
        const next = Math.min(Math.max(current.current + step, 0), rows.length - 1);
        current.current = next;
        virtual.scrollToIndex(next);
        requestAnimationFrame(() => document.getElementById(`row-${rows[next]?.id}`)?.focus());
      } else if (e.key === "x" && row) toggle(row);
      else if (e.key === "Escape" && !choice.isEmpty) choose(choice.only([]));
      else return;
      e.preventDefault();
    };
    addEventListener("keydown", pressed);
    return () => removeEventListener("keydown", pressed);
  });

  const heading = (style: string, name: string, first: string) => {
    const reversed = first.startsWith("-") ? first.slice(1) : `-${first}`;
    const active = filter.sort === first || filter.sort === reversed;
    const sort = filter.sort === first ? reversed : active ? "" : first;
    return (
      <th class={style} aria-sort={active ? (filter.sort.startsWith("-") ? "descending" : "ascending") : undefined}>
        <button type="button" title="Sort" onClick={() => go(showTasks({ ...filter, sort }), true)}>
          {name}
        </button>
      </th>
    );
  };
  const allSelected = rows.length > 0 && rows.every(choice.has);
  return (
    <div class="list">
      <table class="tasks" aria-rowcount={search.list?.next_cursor ? -1 : rows.length}>
        <thead>
          <tr>
            <th class="box">
              <input
                type="checkbox"
                aria-label="Select all loaded tasks"
                checked={allSelected}
                onChange={() => choose(allSelected ? choice.only([]) : choice.mark(rows, true))}
              />
            </th>
            {heading("what", "Task", "kind")}
            {heading("where", "Queue", "queue")}
            {heading("how", "State", "state")}
            {filter.state === "completed" ? (
              heading("detail", "Payload and duration", "-duration")
            ) : (
              <th class="detail">Payload and status</th>
            )}
            {heading("n when", filter.state === "dead_letter" ? "Failed" : "Changed", "-time")}
          </tr>
        </thead>
        <tbody ref={body}>
          <Gap height={(items[0]?.start ?? margin) - margin} />
          {items.map(({ index }) => {
            const t = rows[index];
            return (
              t && (
                <TaskRow
                  key={t.id}
                  task={t}
                  held={whyPending(t, queues.get(t.queue))}
                  class={choice.has(t) ? "selected" : ""}
                  aria-rowindex={index + 1}
                  focused={() => {
                    current.current = index;
                  }}
                >
                  <td class="box">
                    <input type="checkbox" aria-label={`Select ${t.id}`} checked={choice.has(t)} onChange={() => toggle(t)} />
                  </td>
                </TaskRow>
              )
            );
          })}
          <Gap height={virtual.getTotalSize() - ((items.at(-1)?.end ?? margin) - margin)} />
        </tbody>
      </table>
    </div>
  );
}

/** Takes the place of rows that are not rendered. */
const Gap = ({ height }: { height: number }) =>
  height > 0 ? (
    // biome-ignore lint/a11y/noAriaHiddenOnFocusable: a row is not focusable
    <tr class="gap" aria-hidden="true">
      <td style={{ height: `${height}px` }} />
    </tr>
  ) : null;
