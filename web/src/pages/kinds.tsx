import { tasksInRange } from "../activity/data";
import { GroupTable } from "../activity/groups";
import { spanParameter } from "../activity/range";
import { RangeTabs, useRange } from "../activity/range-tabs";
import { ActivitySection } from "../activity/section";
import { href, type Route } from "../route";
import { dayTime } from "../time";
import { Page, Panel } from "../ui/basics";
import { SearchField, setParams } from "../ui/listing";
import { Tabs } from "../ui/tabs";
import "./kinds.css";

const groupings = [
  { id: "kind", name: "By kind" },
  { id: "queue", name: "By queue" },
];

export function Kinds({ route }: { route: Route }) {
  const kind = route.path[1];
  return kind ? <OneKind kind={kind} queue={route.query.get("queue") ?? ""} /> : <AllKinds route={route} />;
}

function AllKinds({ route }: { route: Route }) {
  const range = useRange();
  const by = route.query.get("by") === "queue" ? "queue" : "kind";
  return (
    <Page title="Kinds" actions={<RangeTabs range={range} />}>
      <div class="kinds-bar">
        <Tabs label="Grouping" of={groupings} at={by} choose={(id) => setParams(route, { by: id === "kind" ? "" : id })} />
        <SearchField route={route} label="Filter by name" />
      </div>
      <Panel
        title={range.id === "night" ? `${dayTime(range.from)} to ${range.live ? "now" : dayTime(range.to)}` : `Last ${range.name}`}
        flush
        actions={<a href={tasksInRange("failed", {}, range)}>Failed tasks</a>}
      >
        <GroupTable range={range} subject={{}} by={by} filter={route.query.get("q") ?? ""} />
      </Panel>
    </Page>
  );
}

function OneKind({ kind, queue }: { kind: string; queue: string }) {
  const range = useRange();
  return (
    <Page
      above={<a href={href("kinds", { span: spanParameter(range.id) })}>Kinds</a>}
      title={queue ? `${kind} in ${queue}` : kind}
      actions={<a href={href("tasks", { kind, queue })}>Tasks of this kind</a>}
    >
      <ActivitySection subject={queue ? { kind, queue } : { kind }} />
    </Page>
  );
}
