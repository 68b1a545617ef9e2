import { Download, Plus } from "lucide";
import type { ComponentChildren } from "preact";
import { peakOmission } from "../activity/data";
import { useChoice } from "../bulk/choice";
import { exportTasks } from "../bulk/export";
import { useCounted } from "../counted";
import { type Filter, finished, needsScan, readFilter, searchParams, selection, showTasks, states, useRange } from "../filter";
import { count, num, word } from "../format";
import { useQueues } from "../listing";
import { useGet } from "../query";
import { go, type Route } from "../route";
import type { Queue } from "../schema";
import { newTask } from "../task-form";
import type { Range } from "../time-range";
import { Button, Page } from "../ui/basics";
import { FilterBar } from "../ui/filter-bar";
import { RangePicker } from "../ui/range-picker";
import { Tabs } from "../ui/tabs";
import { SaveView, Views } from "../views";
import { TaskList } from "./task-list";

export function Tasks({ route }: { route: Route }) {
  const filter = readFilter(route);
  const range = useRange(filter);
  const change = (next: Partial<Filter>) => go(showTasks({ ...filter, ...next }));
  const listed = useQueues({ every: 3000, needed: !filter.queue });
  const one = useGet("queues/{name}", filter.queue ? { name: filter.queue } : null, { every: 3000 }).data;
  const queues = one ? [one.queue] : listed.items;
  const counts = useCounts(filter, range, one || listed.complete ? queues : undefined);
  const list = JSON.stringify(searchParams(filter, range));
  const [choice, choose] = useChoice(list);
  const exported = { search: searchParams(choice.narrow(filter), range), tasks: choice.isEmpty ? undefined : choice.tasks };
  const omission = peakOmission(route.query);
  return (
    <Page
      title="Tasks"
      actions={
        <>
          <SaveView filter={filter} />
          <Button icon={Download} onClick={() => exportTasks(exported)}>
            Export
          </Button>
          <Button needs="Enqueue" queue={filter.queue} icon={Plus} look="main" onClick={() => newTask(filter.queue)}>
            New task
          </Button>
        </>
      }
    >
      <Views filter={filter} />
      <FilterBar filter={filter} change={change} />
      {omission && (
        <p class="faint">
          {omission.text} <a href={omission.failures}>Tasks that failed in this interval</a>
        </p>
      )}
      <div class="bar">
        <Tabs
          label="State"
          at={filter.state}
          choose={(state) => change({ state: state as Filter["state"] })}
          of={["" as const, ...states].map((s) => ({ id: s, name: s ? word(s) : "All", count: counts[s] }))}
        />
      </div>
      <TaskList key={list} filter={filter} range={range} choice={choice} choose={choose} queues={new Map(queues?.map((q) => [q.name, q]))}>
        <RangePicker filter={filter} range={range} change={change} events />
      </TaskList>
    </Page>
  );
}

const liveStates = ["scheduled", "blocked", "pending", "running", "dead_letter"] as const;

/** Returns the counts for the tabs. Queues count their own live tasks; anything else is counted on request. */
function useCounts(f: Filter, range: Range, queues: Queue[] | undefined): Record<string, ComponentChildren> {
  const narrow = needsScan(f) || f.kind !== "";
  const all = selection({ ...f, state: "" }, range);
  const live = useCounted("cancel", narrow ? all : null, 5000);
  const history = useCounted("delete", narrow || finished(f.state) ? { ...all, states: ["completed", "cancelled"] } : null, 5000);
  const counts: Record<string, ComponentChildren> = {};
  if (!narrow && queues) for (const state of liveStates) counts[state] = count(queues.reduce((n, q) => n + num(q[state]), 0));
  for (const state of states) {
    const { data, counting } = finished(state) ? history : live;
    if (!data) continue;
    const n = num(data.states.find((s) => s.state === state)?.tasks);
    counts[state] = data.complete ? count(n) : <AtLeast n={n} counting={counting} />;
  }
  if (live.data && history.data) {
    const n = num(live.data.matched) + num(history.data.matched);
    counts[""] = live.data.complete && history.data.complete ? count(n) : <AtLeast n={n} counting={live.counting || history.counting} />;
  }
  return counts;
}

const AtLeast = ({ n, counting }: { n: number; counting: boolean }) => (
  <span title={`At least ${count(n)}${counting ? "; still counting" : ""}`} aria-busy={counting}>
    {counting && n === 0 ? "…" : `${count(n)}+`}
  </span>
);
