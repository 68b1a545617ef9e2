import { Panel } from "../ui/basics";
import { Charts } from "./charts";
import { type Subject, useActivity } from "./data";
import { GroupTable } from "./groups";
import { RangeTabs, useRange } from "./range-tabs";
import "./section.css";

/** The charts of a queue or kind, and its breakdown by the other of the two. */
export function ActivitySection({ subject }: { subject: Subject }) {
  const range = useRange();
  const activity = useActivity(range, subject);
  const by = subject.kind === undefined ? "kind" : "queue";
  return (
    <>
      <div class="range-bar">
        <RangeTabs range={range} />
      </div>
      <Charts activity={activity} range={range} subject={subject} />
      <Panel title={`By ${by}`} flush>
        <GroupTable range={range} subject={subject} by={by} />
      </Panel>
    </>
  );
}
