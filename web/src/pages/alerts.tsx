import { Bell, Pencil, Plus, Send, Trash2 } from "lucide";
import { AlertCauses, percent } from "../alert-causes";
import { editAlert, newAlert } from "../alert-form";
import { del, post } from "../api";
import { count, duration, plural } from "../format";
import { AllClear } from "../health/verdict";
import { unlessRemoved } from "../mutation";
import { ManagedBy, mayUndo } from "../owner";
import { useGet } from "../query";
import type { Alert } from "../schema";
import { ActionButton } from "../ui/action";
import { Button, Empty, Page, Panel, Pending, Tag, When } from "../ui/basics";
import { ask } from "../ui/dialog";

function conditions({ failure_rate, age_seconds, dead_letters, schedules, queue_warnings }: Alert): string[] {
  return [
    failure_rate === undefined ? "" : `Failure rate above ${percent(failure_rate)}`,
    age_seconds === undefined ? "" : `A task pending for over ${duration(age_seconds)}`,
    dead_letters === undefined ? "" : dead_letters === "0" ? "Any dead letter" : `More than ${plural(dead_letters, "dead letter")}`,
    queue_warnings ? "All attempts fail, handlers hang, a breaker stays open, or a batch fails" : "",
    schedules.length === 0 ? "" : `An unhealthy schedule: ${schedules.join(", ")}`,
  ].filter(Boolean);
}

export function Alerts() {
  const { data, error } = useGet("alerts", { limit: 1000 });
  return (
    <Page
      title="Alerts"
      actions={
        <Button look="main" icon={Plus} onClick={newAlert}>
          New alert
        </Button>
      }
    >
      {!data ? (
        <Pending error={error} />
      ) : data.alerts.length === 0 ? (
        <Empty icon={Bell} title="No alerts yet">
          <p>An alert notifies a webhook, such as a Slack channel, when tasks fail, wait too long or become dead letters.</p>
        </Empty>
      ) : (
        <Panel flush>
          <div class="scroll">
            <table class="stacked roomy">
              <thead>
                <tr>
                  <th>Alert</th>
                  <th>Status</th>
                  <th>Conditions</th>
                  <th>Webhook</th>
                  <th>
                    <span class="hidden">Actions</span>
                  </th>
                </tr>
              </thead>
              <tbody>
                {data.alerts.map((a) => (
                  <Row key={a.name} alert={a} />
                ))}
              </tbody>
            </table>
          </div>
          {data.next_cursor && <p class="none">Showing the first {count(data.alerts.length)} by name.</p>}
        </Panel>
      )}
    </Page>
  );
}

function Row({ alert: a }: { alert: Alert }) {
  const { name, ended_causes: ended = [] } = a;
  const effect =
    a.causes.length + ended.length > 0
      ? "Its webhook will receive no more notifications, not even a resolution. Close the open incident in the receiver yourself."
      : "Its webhook will receive no more notifications.";
  const remove = () =>
    ask({
      title: `Delete alert ${name}?`,
      text: `${effect} ${mayUndo(a)}`,
      action: "Delete",
      danger: true,
      run: (_, repeated) => del("alerts/{name}", { name }).catch(unlessRemoved(repeated)),
      done: `Deleted ${name}`,
    });
  return (
    <tr>
      <th scope="row">
        {name}
        <div class="faint">{a.queues.join(", ") || "All queues"}</div>
        <ManagedBy of={a} />
      </th>
      <td class="prose">
        {a.causes.length + ended.length === 0 && <AllClear>Not firing</AllClear>}
        {a.causes.length > 0 && <Tag tone="bad">Firing</Tag>}
        <AlertCauses of={a.causes} />
        {ended.length > 0 && (a.problem ? <Tag tone="warn">Ended, not delivered</Tag> : <Tag>Ended, resolution pending</Tag>)}
        <AlertCauses of={ended} ended />
      </td>
      <td class="prose">
        {conditions(a).map((text) => (
          <div key={text}>{text}</div>
        ))}
      </td>
      <td class="prose">
        {a.webhook} <Tag>{a.format}</Tag>
        {a.problem ? (
          <div class="error">Delivery failed: {a.problem}</div>
        ) : (
          a.sent_at && (
            <div class="faint">
              Last sent <When at={a.sent_at} />
            </div>
          )
        )}
      </td>
      <td class="n">
        <ActionButton
          small
          icon={Send}
          aria-label={`Test ${name}`}
          title="Send a test notification"
          run={() => post("alerts/{name}:test", { name })}
          done="The test notification was delivered"
        />{" "}
        <Button small icon={Pencil} aria-label={`Edit ${name}`} title="Edit" onClick={() => editAlert(a)} />{" "}
        <Button small icon={Trash2} aria-label={`Delete ${name}`} title="Delete" onClick={remove} />
      </td>
    </tr>
  );
}
