import { Download, Plus } from "lucide";
import type { ComponentChildren } from "preact";
import { useMemo, useState } from "preact/hooks";
import { peakOmission } from "../activity/data";
import { Choice } from "../bulk/choice";
import { ExportTasks } from "../bulk/export";
import { showFor } from "../bulk/form";
import { type StateCount, useStateCounts } from "../counted";
import { type Filter, finished, needsScan, readFilter, searchParams, selection, showTasks, states } from "../filter";
import { count, num, word } from "../format";
import { useQueues } from "../listing";
import { useGet } from "../query";
import { go, type Route } from "../route";
import type { Queue } from "../schema";
import { newTask } from "../task-form";
import { asChosen, type Range, useRange } from "../time-range";
import { Button, Page } from "../ui/basics";
import { FilterBar } from "../ui/filter-bar";
import { RangePicker } from "../ui/range-picker";
import { Tabs } from "../ui/tabs";
import { SaveView, Views } from "../views";
import { TaskList } from "./task-list";

export function Tasks({ route }: { route: Route }) {
  const filter = readFilter(route);
  const range = useRange(route);
  const change = (next: Partial<Filter>) => go(showTasks({ ...filter, ...next }));
  const listed = useQueues({ every: 3000, needed: !filter.queue });
  const one = useGet("queues/{name}", filter.queue ? { name: filter.queue } : null, { every: 3000 }).data;
  const queues = one ? [one.queue] : listed.items;
  const counts = useCounts(filter, range, one || listed.complete ? queues : undefined);
  const search = searchParams(filter, range);
  const list = JSON.stringify(search);
  const none = useMemo(() => new Choice(search), [list]);
  const [made, choose] = useState(none);
  const choice = made.search === none.search ? made : none; // a choice ends with its list
  const view = { ...filter, ...asChosen(filter) };
  const omission = peakOmission(route.query);
  return (
    <Page
      title="Tasks"
      actions={
        <>
          <SaveView filter={view} />
          <Button icon={Download} onClick={() => showFor(choice.isEmpty ? choice.withAll(true) : choice, ExportTasks)}>
            Export
          </Button>
          <Button needs="Enqueue" queue={filter.queue} icon={Plus} look="main" onClick={() => newTask(filter.queue)}>
            New task
          </Button>
        </>
      }
    >
      <Views filter={view} />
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
  const counted = useStateCounts(selection(f, range), { live: narrow, history: narrow || finished(f.state) });
  const counts: Record<string, ComponentChildren> = {};
  if (!narrow && queues) for (const state of liveStates) counts[state] = count(queues.reduce((n, q) => n + num(q[state]), 0));
  for (const [state, n] of counted) counts[state] = n.complete ? count(n.tasks) : <AtLeast {...n} />;
  return counts;
}

const AtLeast = ({ tasks, counting }: StateCount) => (
  <span title={`At least ${count(tasks)}${counting ? "; still counting" : ""}`} aria-busy={counting}>
    {counting && tasks === 0 ? "…" : `${count(tasks)}+`}
  </span>
);
