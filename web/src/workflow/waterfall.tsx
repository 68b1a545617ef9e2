// When each step of a workflow ran.

import { useState } from "preact/hooks";
import { duration, word } from "../format";
import { href } from "../route";
import type { Task } from "../schema";
import { unix, useNow } from "../time";
import { ListFooter } from "../ui/listing";
import { nameOf, tickInterval } from "./steps";
import "./waterfall.css";

const pageSize = 100;

export function Waterfall({ steps, matches }: { steps: Task[]; matches: Task[] }) {
  const now = useNow();
  const [limit, setLimit] = useState(pageSize);
  const started = (t: Task) => unix(t.started_at);
  const ended = (t: Task) => (t.state === "running" ? now : Math.max(started(t), unix(t.finished_at), unix(t.errors.at(-1)?.at)));
  const from = Math.min(...steps.map((t) => unix(t.enqueued_at)));
  const span = Math.max(...steps.map((t) => ended(t) - from), 0.001);
  const percent = (seconds: number) => `${(100 * Math.max(0, seconds)) / span}%`;
  const interval = tickInterval(span);
  const ticks = Array.from({ length: Math.ceil((0.9 * span) / interval) }, (_, i) => i * interval);
  const sorted = matches.toSorted((a, b) => (started(a) || Number.MAX_VALUE) - (started(b) || Number.MAX_VALUE));
  return (
    <>
      <ul class="waterfall">
        <li class="axis" aria-hidden="true">
          <span />
          <div>
            {ticks.map((at) => (
              <span key={at} style={{ left: percent(at) }}>
                {at ? duration(at) : "0"}
              </span>
            ))}
          </div>
        </li>
        {sorted.slice(0, limit).map((t) => (
          <li key={t.id}>
            <a href={href(["tasks", t.id])}>{nameOf(t)}</a>
            <div class="lane">
              {t.errors.map((e) => (
                <i
                  key={e.at}
                  class="is-failed"
                  title={`Attempt ${e.attempt}: ${e.summary ?? e.message}`}
                  style={{ left: percent(unix(e.at) - from) }}
                />
              ))}
              {t.started_at && (
                <i class={`is-${t.state}`} style={{ left: percent(started(t) - from), width: percent(ended(t) - started(t)) }} />
              )}
            </div>
            <span>{t.started_at ? duration(ended(t) - started(t)) : t.state === "dead_letter" ? "Not run" : word(t.state)}</span>
          </li>
        ))}
      </ul>
      <ListFooter showMore={sorted.length > limit ? () => setLimit(limit + pageSize) : undefined} />
    </>
  );
}
