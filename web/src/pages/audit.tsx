// The audit log, newest first. Its filter is in the URL.

import { ScrollText } from "lucide";
import { useState } from "preact/hooks";
import { get } from "../api";
import { targetNames } from "../audit-target";
import { count } from "../format";
import type { Failure } from "../http";
import { keepAge, useHeld, usePoll } from "../query";
import { go, href, type Route } from "../route";
import type { AuditRecord, ListAuditResponse } from "../schema";
import { dayTime, unix } from "../time";
import { asChosen, useRange } from "../time-range";
import { Button, Empty, Panel, Pending, Problem, Tag, When } from "../ui/basics";
import { AsOf, SearchField } from "../ui/listing";
import "./audit.css";

type AuditPage = Pick<ListAuditResponse, "records" | "next">;

const spans: Record<string, string> = { "": "Any time", "1h": "Last hour", "24h": "Last day", "7d": "Last 7 days", "30d": "Last 30 days" };

type AuditFilter = Record<"who" | "action" | "target" | "since", string>;

const read = ({ query }: Route, since: string): AuditFilter => ({
  who: query.get("who") ?? "",
  action: query.get("action") ?? "",
  target: query.get("target") ?? "",
  since,
});

/** Returns the filter for exactly one user. Without the quotes, it would match part of a name. */
export const onlyUser = (name: string) => `"${name}"`;

/** Returns the next records, which are none only at the end of the log. The server cannot compare whole names. */
async function page(s: AuditFilter, before: string, signal?: AbortSignal): Promise<AuditPage> {
  const exact = /^"(.*)"$/s.exec(s.who)?.[1];
  const { records: all, next } = await get("audit", { ...s, who: exact ?? s.who, before, limit: 100 }, signal);
  const records = all.filter((r) => exact === undefined || r.who === exact);
  return records.length > 0 || next === "0" ? { records, next } : page(s, next, signal);
}

export function Audit({ route }: { route: Route }) {
  const filter = read(route, useRange(route, "since").since);
  const span = asChosen({ from: filter.since, to: "" }).from;
  const options = Object.hasOwn(spans, span) ? spans : { ...spans, [span]: `Since ${unix(span) ? dayTime(span) : span}` };
  const setFilter = (next: Partial<AuditFilter>) => go(href(["access", "audit"], { ...filter, ...next }), true);
  return (
    <>
      <div class="search-bar" role="search">
        <SearchField route={route} label="User" param="who" />
        <SearchField route={route} label="Action" param="action" />
        <SearchField route={route} label="Target" param="target" />
        <select aria-label="Time" value={span} onChange={(e) => setFilter({ since: e.currentTarget.value })}>
          {Object.entries(options).map(([id, name]) => (
            <option key={id} value={id}>
              {name}
            </option>
          ))}
        </select>
      </div>
      <Records key={JSON.stringify(filter)} of={filter} setFilter={setFilter} />
    </>
  );
}

function Records({ of: filter, setFilter }: { of: AuditFilter; setFilter: (next: Partial<AuditFilter>) => void }) {
  const [older, setOlder] = useState<AuditPage | null>(null); // the list stops updating once a second page is loaded
  const first = usePoll(older ? null : ["audit", filter], (signal) => page(filter, "", signal));
  const [more, setMore] = useState<{ busy: boolean; error?: Failure }>({ busy: false });
  const list = older ?? first.data;
  const asOf = useHeld(older ?? undefined);
  if (!list) return <Pending error={first.error} rows={10} />;
  if (list.records.length === 0)
    return (
      <Empty icon={ScrollText} title={Object.values(filter).some(Boolean) ? "No records match" : "No changes yet"}>
        <p>The audit log records changes to queues, schedules, members and tokens, and operators' changes to tasks.</p>
        {Object.values(filter).some(Boolean) && <a href={href(["access", "audit"])}>Clear the filter</a>}
      </Empty>
    );
  const load = async () => {
    setMore({ busy: true });
    keepAge(list);
    try {
      const next = await page(filter, list.next);
      setOlder(keepAge({ records: [...list.records, ...next.records], next: next.next }, list));
      setMore({ busy: false });
    } catch (e) {
      setMore({ busy: false, error: e as Failure });
    }
  };
  return (
    <>
      {asOf && (
        <p class="lead">
          <AsOf at={asOf} />{" "}
          <Button small onClick={() => setOlder(null)}>
            Resume updates
          </Button>
        </p>
      )}
      <Panel flush>
        <div class="scroll">
          <table class="audit stacked">
            <thead>
              <tr>
                <th>Time</th>
                <th>User</th>
                <th>Action</th>
                <th>Target</th>
                <th class="n">Tasks changed</th>
              </tr>
            </thead>
            <tbody>
              {list.records.map((r) => (
                <tr key={r.sequence}>
                  <td>
                    <When at={r.at} />
                  </td>
                  <td>
                    <button
                      type="button"
                      class="link"
                      title={`Show only ${r.who || "anonymous users"}`}
                      onClick={() => setFilter({ who: onlyUser(r.who) })}
                    >
                      {r.who || "–"}
                    </button>{" "}
                    <span class="faint">{r.from}</span>
                  </td>
                  <td>
                    {capital(r.action)} {r.error && <Tag tone="bad">Failed</Tag>}
                  </td>
                  <td class="prose">
                    <Target of={r} />
                    {r.changes.length > 0 && (
                      <ul class="audit-changes">
                        {r.changes.map((change, i) => (
                          <Change key={change} text={change} operation={i === r.changes.length - 1 ? r.operation_id : undefined} />
                        ))}
                      </ul>
                    )}
                    {r.reason && <div class="faint">“{r.reason}”</div>}
                    {r.error && <div class="error">{r.error}</div>}
                  </td>
                  <td class="n spare">{Number(r.changed_tasks) > 0 ? count(Number(r.changed_tasks)) : <span class="faint">–</span>}</td>
                </tr>
              ))}
            </tbody>
          </table>
        </div>
      </Panel>
      <div class="after">
        {more.error && <Problem error={more.error} />}
        {list.next !== "0" && (
          <Button onClick={load} disabled={more.busy}>
            {more.busy ? "Loading…" : "Load more"}
          </Button>
        )}
      </div>
    </>
  );
}

const capital = (text: string) => text.charAt(0).toUpperCase() + text.slice(1);

function Change({ text, operation }: { text: string; operation: string | undefined }) {
  return <li>{operation ? <a href={href(["operations", operation])}>{text}</a> : text}</li>;
}

const pages: Record<string, string> = {
  task: "tasks",
  queue: "queues",
  workflow: "workflows",
  batch: "batches",
  operation: "operations",
  schedule: "schedules",
  worker: "workers",
};

/** Links the names in a target, such as "schedule nightly, reports", to their pages. */
function Target({ of: r }: { of: AuditRecord }) {
  if (r.action.startsWith("delete ")) return <>{targetNames(r.target).join(", ")}</>;
  return (
    <>
      {targetNames(r.target).map((text, i) => {
        const [, thing, name] = /^(?:from )?([a-z]+) (\S+)$/.exec(text) ?? [];
        const page = thing ? pages[thing] : r.action.endsWith(" queue") && "queues";
        return (
          <span key={i}>
            {i > 0 && ", "}
            {page ? <a href={href([page, name ?? text])}>{text}</a> : text}
          </span>
        );
      })}
    </>
  );
}
