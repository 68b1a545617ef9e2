import { Download, PartyPopper, Pencil, RotateCcw, SearchX, Trash2 } from "lucide";
import { Choice } from "../bulk/choice";
import { ExportTasks } from "../bulk/export";
import { showFor } from "../bulk/form";
import { changeCause } from "../cause-dialog";
import { CauseSchedules } from "../cause-schedules";
import { CauseOrigins, CauseVariants } from "../cause-variants";
import { type Filter, filterURL, needsScan, readFilter, searchParams, selection, showTasks } from "../filter";
import { count, died, plural, quote } from "../format";
import { ChooseQueue, operate } from "../operate";
import { useGet } from "../query";
import { DeadLetterQueueFinding } from "../queue/dead-letter-queue";
import { go, href, type Route } from "../route";
import type { DeadLetterGroup } from "../schema";
import { unix } from "../time";
import { type Range, useRange } from "../time-range";
import { Button, Empty, Page, Panel, Pending, When } from "../ui/basics";
import { FilterBar } from "../ui/filter-bar";
import { RangePicker } from "../ui/range-picker";
import { CauseWorkers } from "../worker-facts";
import "./dead-letters.css";

const orders = [
  { id: "", name: "Most tasks first", compare: () => 0 },
  { id: "-last", name: "Latest failure first", compare: (a: DeadLetterGroup, b: DeadLetterGroup) => unix(b.last_at) - unix(a.last_at) },
  { id: "-first", name: "Newest cause first", compare: (a: DeadLetterGroup, b: DeadLetterGroup) => unix(b.first_at) - unix(a.first_at) },
];

const deadLetters = (route: Route): Filter => ({ ...readFilter(route), state: "dead_letter", on: "" });

export function DeadLetters({ route }: { route: Route }) {
  const filter = deadLetters(route);
  const range = useRange(route);
  const change = (next: Partial<Filter>) => go(filterURL("dead-letters", { ...filter, ...next, state: "" }));
  const selected = selection(filter, range);
  const { queue, kind, where } = selected;
  const { data, error } = useGet("dead-letter-groups", { queue, kind, where, limit: 200 }, { every: 5000 });
  const narrow = needsScan(filter) || filter.kind !== "";
  const what = `all ${narrow ? "matching " : ""}dead letters${queue ? ` in ${queue}` : ""}`;
  const order = orders.find((o) => o.id === filter.sort);
  return (
    <Page
      title="Dead letters"
      actions={
        data &&
        data.groups.length > 0 && (
          <>
            <Button icon={Download} onClick={() => showFor(new Choice(searchParams(filter, range), true), ExportTasks)}>
              Export
            </Button>
            <Button
              needs="StartOperation"
              queue={queue || "*"}
              icon={RotateCcw}
              onClick={() =>
                operate({
                  action: "retry",
                  selection: selected,
                  listed: true,
                  what,
                  about: <p>A retry does not undo steps that ran because of a failure, such as a refund.</p>,
                })
              }
            >
              Retry all
            </Button>
            <Button
              needs="StartOperation"
              queue={queue || "*"}
              icon={Trash2}
              onClick={() => operate({ action: "delete", selection: selected, listed: true, what })}
            >
              Delete all
            </Button>
            <ChooseQueue queue={queue} />
          </>
        )
      }
    >
      <FilterBar filter={filter} change={change} />
      <div class="refine">
        <RangePicker filter={filter} range={range} change={change} />
        <select class="last" aria-label="Order" value={order?.id ?? ""} onChange={(e) => change({ sort: e.currentTarget.value })}>
          {orders.map((o) => (
            <option key={o.id} value={o.id}>
              {o.name}
            </option>
          ))}
        </select>
      </div>
      {queue && <DeadLetterQueueFinding queue={queue} />}
      {!data ? (
        <Pending error={error} rows={5} />
      ) : data.groups.length === 0 ? (
        <Empty
          icon={narrow || queue ? SearchX : PartyPopper}
          title={narrow ? "No dead letters match" : `No dead letters${queue ? ` in ${queue}` : ""}`}
        >
          <p>A task becomes a dead letter when it fails permanently. It is kept until you retry or delete it.</p>
          {(queue || narrow) && <a href={href("dead-letters")}>Show all dead letters</a>}
        </Empty>
      ) : (
        <>
          <p class="lead">
            {data.complete ? "" : "At least "}
            {plural(data.tasks_total, "task")} with {plural(data.groups_total, "cause")}
            {String(data.groups.length) !== data.groups_total && `; the largest ${count(data.groups.length)} are shown`}. Errors that differ
            only in numbers and names count as one cause.
          </p>
          <Causes of={order ? [...data.groups].sort(order.compare) : data.groups} filter={filter} range={range} />
        </>
      )}
      {data && (filter.from || filter.to) && (
        <p class="after">
          <a href={showTasks({ ...filter, state: "", on: "failed", sort: "" })}>Show all tasks that failed in this range, in any state</a>
        </p>
      )}
    </Page>
  );
}

const topCauses = 3;

/** The most frequent causes, in one queue or in all, of the dead letters that match an expression. */
export function WhatFails({ queue = "", where = "" }: { queue?: string; where?: string }) {
  const { data, error } = useGet("dead-letter-groups", { queue, where, limit: topCauses + 1 }, { every: 5000 });
  if (data?.groups.length === 0) return null;
  const filter = deadLetters({ path: [], query: new URLSearchParams({ where }) });
  const hasMore = (data?.groups.length ?? 0) > topCauses;
  return (
    <Panel
      title="Top failures"
      flush
      actions={<a href={href("dead-letters", { queue, where })}>{hasMore ? "More causes" : "All causes"}</a>}
    >
      {data ? (
        <Causes of={data.groups.slice(0, topCauses)} filter={filter} range={{ since: "", until: "" }} />
      ) : (
        <Pending error={error} rows={2} />
      )}
    </Panel>
  );
}

interface Scope {
  filter: Filter;
  range: Range;
}

/** Each sample of error messages is a search, so only the first causes have one. */
const maxSampled = 10;

const Causes = ({ of: groups, ...scope }: Scope & { of: DeadLetterGroup[] }) => (
  <ul class="causes">
    {groups.map((g, i) => (
      <Cause key={`${g.queue}\n${g.kind}\n${g.fingerprint}`} of={g} sampled={i < maxSampled} {...scope} />
    ))}
  </ul>
);

function Cause({ of: g, sampled, filter: page, range }: Scope & { of: DeadLetterGroup; sampled: boolean }) {
  // An empty kind in a selection means any kind, so a group without a kind needs a condition.
  const where = [...new Set([...page.where, `fingerprint == ${quote(g.fingerprint)}`, ...(g.kind ? [] : ['kind == ""'])])];
  const filter = { ...page, queue: g.queue, kind: g.kind, where, sort: "" };
  const tasks = showTasks(filter);
  const search = searchParams(filter, range);
  const message = (g.example_summary ?? g.example_error) || died(g.example_reason);
  const start = (action: "retry" | "edit" | "delete") => () => changeCause({ action, group: g, filter, range });
  const access = { queue: g.queue, small: true };
  return (
    <li>
      <a class="amount" href={tasks} aria-label={`Show ${plural(g.tasks, "task")}`}>
        {count(g.tasks)}
      </a>
      <div class="grow">
        <a class="error-text" href={tasks}>
          {message}
        </a>
        {sampled && <CauseVariants of={g} search={search} />}
        <small>
          <a href={href(["queues", g.queue])}>{g.queue}</a>
          {sampled && <CauseOrigins search={search} />}
          {g.kind && ` · ${g.kind}`}
          {g.example_error && ` · ${died(g.example_reason)}`} · last <When at={g.last_at} />
          {g.tasks !== "1" && (
            <>
              , first <When at={g.first_at} />
            </>
          )}
          {" · "}
          <a href={href(["tasks", g.example_id])}>Latest task</a>
        </small>
        <CauseSchedules
          of={g}
          only={(name) =>
            filterURL("dead-letters", { ...filter, state: "", where: [...new Set([...where, `schedule == ${quote(name)}`])] })
          }
        />
        <CauseWorkers of={g} />
      </div>
      <div class="actions">
        <Button needs="StartOperation" {...access} icon={RotateCcw} onClick={start("retry")}>
          Retry
        </Button>
        <Button needs="CorrectTasks" {...access} icon={Pencil} onClick={start("edit")}>
          Edit and retry
        </Button>
        <Button needs="StartOperation" {...access} icon={Trash2} aria-label="Delete" title="Delete" onClick={start("delete")} />
      </div>
    </li>
  );
}
