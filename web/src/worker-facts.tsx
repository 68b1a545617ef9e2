// Workers, where other pages refer to them.

import { count, plural } from "./format";
import { href } from "./route";
import type { DeadLetterGroup } from "./schema";
import { Tag } from "./ui/basics";

export const Labels = ({ of: labels = {} }: { of: Record<string, string> | undefined }) => (
  <span class="labels">
    {Object.entries(labels).map(([key, value]) => (
      <Tag key={key}>{`${key}=${value}`}</Tag>
    ))}
  </span>
);

const maxNamed = 3;

/** The workers on which a group's last attempts failed, and the labels that they share. */
export function CauseWorkers({ of: g }: { of: DeadLetterGroup }) {
  const named = g.workers?.slice(0, maxNamed) ?? [];
  if (named.length === 0) return null;
  const others = g.workers_total - named.length;
  return (
    <small class="cause-workers">
      Failed on{" "}
      {named.map((w, i) => (
        <span key={w.worker_id}>
          {i > 0 && ", "}
          <a href={href(["workers", w.session_id === "0" ? w.worker_id : w.session_id])}>{w.worker_id}</a>
          {g.workers_total > 1 && ` (${count(w.tasks)})`}
        </span>
      ))}
      {others > 0 && ` and ${plural(others, "other worker")}`} <Labels of={g.worker_labels} />
    </small>
  );
}
