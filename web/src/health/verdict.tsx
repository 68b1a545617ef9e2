// The server's verdicts on schedules, queues, quotas and backups. A missing one is shown as unknown.

import { CircleQuestionMark, TriangleAlert } from "lucide";
import type { ComponentChildren } from "preact";
import { outage } from "../query";
import { href } from "../route";
import { useStore } from "../store";
import { dayTime, unix } from "../time";
import { Tag, type Tone } from "../ui/basics";
import { Icon } from "../ui/icon";

export interface Health {
  verdict: string;
  reason: string;
  unhealthy: boolean;
  since?: string;
}

const verdicts: Record<string, [name: string, tone: Tone]> = {
  ok: ["OK", "good"],
  new: ["New", ""],
  finished: ["Finished", ""],
  paused: ["Paused", "warn"],
  limited: ["Limited", "warn"],
  busy: ["Workers busy", "warn"],
  attempts_fail: ["All attempts fail", "warn"],
  handlers_hang: ["Handlers may hang", "warn"],
  breaker_stays_open: ["Breaker stays open", "warn"],
  batch_failed: ["A batch has failed", "warn"],
  not_configured: ["Not configured", "warn"],
  nearly_used: ["Nearly used", "warn"],
  throttling: ["Throttling", "bad"],
  refusing: ["Refusing work", "bad"],
  failing: ["Failing", "bad"],
  overdue: ["Overdue", "bad"],
  blocked: ["Blocked", "bad"],
  stopped: ["Stopped", "bad"],
  stuck: ["Stuck", "bad"],
  no_worker: ["No workers", "bad"],
};

export function Verdict({ of: health }: { of: Health | undefined }) {
  const [name, tone] = verdicts[health?.verdict ?? ""] ?? [health?.unhealthy ? "Unhealthy" : "Unknown", "warn"];
  if (tone === "good" && !health?.unhealthy) return <AllClear tone={tone}>{name}</AllClear>;
  return <Tag tone={health?.unhealthy ? "bad" : tone}>{name}</Tag>;
}

/** A tag that says that nothing is wrong. While the page cannot be refreshed, that is unknown. */
export function AllClear({ tone = "", children }: { tone?: Tone; children: ComponentChildren }) {
  return useStore(outage) ? <Tag tone="warn">Unknown</Tag> : <Tag tone={tone}>{children}</Tag>;
}

const references = /((?<=\btask,? )[0-9A-HJKMNP-TV-Z]{13}\b|\d{4}-\d\d-\d\d \d\d:\d\d:\d\d UTC)/;

/** A sentence of the server, with links to the tasks that it names and with its times in a zone. */
export function Explanation({ text, zone }: { text: string; zone?: string }) {
  const reference = (part: string) => {
    if (!part.includes(":")) return <a href={href(["tasks", part])}>{part}</a>;
    const at = unix(part.replace(" UTC", "Z").replace(" ", "T"));
    return Number.isNaN(at) ? part : <time title={part}>{dayTime(at, zone)}</time>;
  };
  return <>{text.split(references).map((part, i) => (i % 2 ? reference(part) : part))}</>;
}

/** The reason for a verdict, at the top of a page. */
export function Finding({ bad, children }: { bad: boolean | undefined; children: ComponentChildren }) {
  return (
    <div class={bad ? "problem" : "why"}>
      <Icon of={bad ? TriangleAlert : CircleQuestionMark} />
      <p class="grow wrap">{children}</p>
    </div>
  );
}
