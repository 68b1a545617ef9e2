// Who changed what, the newest first. What is looked for is in the page's address.

import { ScrollText } from "lucide";
import { useEffect, useRef, useState } from "preact/hooks";
import { get } from "../api";
import { count, num } from "../format";
import type { Failure } from "../http";
import { usePoll } from "../query";
import { go, href, type Route } from "../route";
import type { AuditRecord, ListAuditResponse } from "../schema";
import { Button, Empty, Panel, Pending, Problem, Tag, When } from "../ui/basics";
import "./audit.css";

type AuditPage = Pick<ListAuditResponse, "records" | "next">;

const spans: [id: string, name: string, seconds: number][] = [
  ["", "Any time", 0],
  ["1h", "Last hour", 3600],
  ["24h", "Last day", 86400],
  ["7d", "Last 7 days", 7 * 86400],
  ["30d", "Last 30 days", 30 * 86400],
];

type Sought = Record<"who" | "action" | "target" | "since", string>;

const read = ({ query }: Route): Sought => ({
  who: query.get("who") ?? "",
  action: query.get("action") ?? "",
  target: query.get("target") ?? "",
  since: spans.some(([id]) => id === query.get("since")) ? (query.get("since") ?? "") : "",
});

const page = (s: Sought, before: string, signal?: AbortSignal) => {
  const seconds = spans.find(([id]) => id === s.since)?.[2];
  const since = seconds ? new Date(Date.now() - seconds * 1000).toISOString() : "";
  return get("audit", { ...s, since, before, limit: 100 }, signal);
};

export function Audit({ route }: { route: Route }) {
  const sought = read(route);
  const look = (next: Partial<Sought>) => go(href(["access", "audit"], { ...sought, ...next }), true);
  return (
    <>
      <div class="search-bar" role="search">
        <Search label="Who" value={sought.who} search={(who) => look({ who })} />
        <Search label="Did what" value={sought.action} search={(action) => look({ action })} />
        <Search label="To what" value={sought.target} search={(target) => look({ target })} />
        <select aria-label="When" value={sought.since} onChange={(e) => look({ since: e.currentTarget.value })}>
          {spans.map(([id, name]) => (
            <option key={id} value={id}>
              {name}
            </option>
          ))}
        </select>
      </div>
      <Records key={JSON.stringify(sought)} of={sought} look={look} />
    </>
  );
}

/** A field that searches when nothing was typed for a moment. */
function Search({ label, value, search }: { label: string; value: string; search: (text: string) => void }) {
  const [text, setText] = useState(value);
  const latest = useRef(search);
  latest.current = search;
  useEffect(() => setText(value), [value]);
  useEffect(() => {
    if (text === value) return;
    const timer = setTimeout(() => latest.current(text), 250);
    return () => clearTimeout(timer);
  }, [text, value]);
  return (
    <input
      type="search"
      aria-label={label}
      placeholder={label}
      autocomplete="off"
      spellcheck={false}
      value={text}
      onInput={(e) => setText(e.currentTarget.value)}
    />
  );
}

function Records({ of: sought, look }: { of: Sought; look: (next: Partial<Sought>) => void }) {
  const [older, setOlder] = useState<AuditPage | null>(null); // once there is a second page, the list stands still
  const first = usePoll(older ? null : ["audit", sought], (signal) => page(sought, "", signal));
  const [more, setMore] = useState<{ busy: boolean; error?: Failure }>({ busy: false });
  const list = older ?? first.data;
  if (!list) return <Pending error={first.error} rows={10} />;
  if (list.records.length === 0)
    return (
      <Empty icon={ScrollText} title={Object.values(sought).some(Boolean) ? "Nothing like that was done" : "Nothing has been changed yet"}>
        <p>Each change of queues, schedules, members and tokens is recorded here, and of tasks by those who may change others'.</p>
        {Object.values(sought).some(Boolean) && <a href={href(["access", "audit"])}>Show everything</a>}
      </Empty>
    );
  const load = async () => {
    setMore({ busy: true });
    try {
      const next = await page(sought, list.next);
      setOlder({ records: [...list.records, ...next.records], next: next.next });
      setMore({ busy: false });
    } catch (e) {
      setMore({ busy: false, error: e as Failure });
    }
  };
  return (
    <>
      <Panel flush>
        <div class="scroll">
          <table class="audit stacked">
            <thead>
              <tr>
                <th>When</th>
                <th>Who</th>
                <th>Did what</th>
                <th>To what</th>
                <th class="n">Changed</th>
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
                      title={`Only what ${r.who || "nobody by name"} did`}
                      onClick={() => look({ who: r.who })}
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
                    {r.reason && <div class="faint">“{r.reason}”</div>}
                    {r.error && <div class="error">{r.error}</div>}
                  </td>
                  <td class="n spare">{num(r.changed) > 0 ? count(r.changed) : <span class="faint">–</span>}</td>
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

const pages: Record<string, string> = {
  task: "tasks",
  workflow: "workflows",
  batch: "batches",
  operation: "operations",
  schedule: "schedules",
};

/** What was changed, with links to what has a page. Such as: schedule nightly, reports. */
function Target({ of: r }: { of: AuditRecord }) {
  if (r.action.startsWith("delete ")) return <>{r.target}</>;
  return (
    <>
      {r.target.split(", ").map((text, i) => {
        const [, thing, name] = /^([a-z]+) (\S+)$/.exec(text) ?? [];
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
