import { Workflow as WorkflowIcon } from "lucide";
import { duration } from "../format";
import { matchesWords, useListing } from "../listing";
import { href, type Route } from "../route";
import type { Workflow } from "../schema";
import { unix } from "../time";
import { Empty, Page, Panel, Pending, State, When } from "../ui/basics";
import { ListFooter, SearchField, setParams } from "../ui/listing";
import { Share } from "../ui/share";
import { Tabs } from "../ui/tabs";
import { WorkflowPage } from "./workflow";

const states = [
  { id: "", name: "All" },
  { id: "running", name: "Running" },
  { id: "failed", name: "With failures" },
];

export function Workflows({ route }: { route: Route }) {
  const id = route.path[1];
  return id ? <WorkflowPage id={id} route={route} /> : <All route={route} />;
}

function All({ route }: { route: Route }) {
  const query = route.query.get("q") ?? "";
  const state = route.query.get("state") ?? "";
  const inState = (w: Workflow) => !state || (state === "failed" ? Boolean(w.counts?.dead_letter) : w.state === state);
  const match = query || state ? (w: Workflow) => inState(w) && matchesWords(query, w.name, w.id) : undefined;
  const { items: all, error, ...footer } = useListing("workflows", (page) => page.workflows, { match });
  return (
    <Page
      title="Workflows"
      actions={
        <>
          <SearchField route={route} label="Find a workflow" />
          <Tabs label="State" of={states} at={state} choose={(state) => setParams(route, { state })} />
        </>
      }
    >
      {!all ? (
        <Pending error={error} />
      ) : all.length === 0 && match ? (
        <p class="none">No workflows match.</p>
      ) : all.length === 0 ? (
        <Empty icon={WorkflowIcon} title="No workflows yet">
          <p>A workflow is a set of tasks that depend on each other and are enqueued together.</p>
        </Empty>
      ) : (
        <Panel flush>
          <div class="scroll">
            <table data-spare="4 5">
              <thead>
                <tr>
                  <th>Workflow</th>
                  <th>State</th>
                  <th>Tasks</th>
                  <th class="n">Enqueued</th>
                  <th class="n">Duration</th>
                </tr>
              </thead>
              <tbody>
                {all.map((w) => (
                  <tr key={w.id}>
                    <th scope="row">
                      <a href={href(["workflows", w.id])}>{w.name || w.id}</a>
                    </th>
                    <td>
                      <State of={w.state} />
                    </td>
                    <td>
                      <Share counts={w.counts ?? {}} total={w.tasks} />
                    </td>
                    <td class="n">
                      <When at={w.created_at} />
                    </td>
                    <td class="n">{w.ended_at ? duration(unix(w.ended_at) - unix(w.created_at)) : "–"}</td>
                  </tr>
                ))}
              </tbody>
            </table>
          </div>
        </Panel>
      )}
      <ListFooter {...footer} />
    </Page>
  );
}
