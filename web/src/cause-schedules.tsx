// The schedules whose runs failed for one cause. Different jobs often share a kind and an error, such as "exit status 1".

import { count, plural } from "./format";
import { href } from "./route";
import type { DeadLetterGroup } from "./schema";

/** Names the schedules of a group, or counts them if there are many. It is empty if the group has none. */
export const schedulesOf = (g: DeadLetterGroup) =>
  g.schedules_total > 3 ? plural(g.schedules_total, "schedule") : g.schedules.map((s) => s.name).join(", ");

/** Each name links to that schedule's share of the group, or to the schedule if the whole group is its own. */
export function CauseSchedules({ of: g, only }: { of: DeadLetterGroup; only: (schedule: string) => string }) {
  const named = g.schedules;
  if (named.length === 0) return null;
  const others = g.schedules_total - named.length;
  return (
    <small class="cause-schedules">
      Runs of{" "}
      {named.map(({ name, tasks }, i) => (
        <span key={name}>
          {i > 0 && ", "}
          <a href={tasks === g.tasks ? href(["schedules", name]) : only(name)}>
            <strong>{name}</strong>
          </a>
          {tasks !== g.tasks && ` (${count(tasks)})`}
        </span>
      ))}
      {others > 0 && ` and ${plural(others, "other schedule")}`}
    </small>
  );
}
