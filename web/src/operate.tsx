// The dialog before a change of many tasks: what it covers, and how carefully it goes.

import { useState } from "preact/hooks";
import { post } from "./api";
import { useCounted } from "./counted";
import { count, plural } from "./format";
import { go, href } from "./route";
import type { Operation, Selection } from "./schema";
import { Problem, State } from "./ui/basics";
import { Form, show } from "./ui/dialog";
import { Field } from "./ui/field";

interface Change {
  action: Operation["action"];
  selection: Selection;
  what: string; // which tasks, after "Retry "
}

const verbs = { retry: "Retry", cancel: "Cancel", delete: "Delete" };

export const operate = (change: Change) => show((close) => <Operate {...change} close={close} />);

function Operate({ action, selection, what, close }: Change & { close: () => void }) {
  const [rate, setRate] = useState("");
  const [careful, setCareful] = useState(true);
  const counted = useCounted(action, selection, 60_000);
  const n = counted.data;
  const canary = action === "retry" && careful && Number(n?.matched ?? 0) > 1;
  const run = async (request: string) => {
    const { operation } = await post("operations", {
      action,
      selection,
      name: "dashboard",
      rate: Number(rate) || 0,
      expected: n?.complete ? n.matched : "0", // it isn't known
      request_id: request,
      ...(canary && { canary: {} }),
    });
    go(href(["operations", operation.id]));
  };
  return (
    <Form
      title={`${verbs[action]} ${what}`}
      action={n && n.matched !== "0" ? `${verbs[action]} ${n.complete ? "" : "over "}${plural(n.matched, "task")}` : verbs[action]}
      danger={action !== "retry"}
      blocked={!n || n.matched === "0"}
      close={close}
      run={run}
    >
      {counted.error && !n && <Problem error={counted.error} />}
      <div class="preview" aria-live="polite">
        {((!n && !counted.error) || (n?.matched === "0" && counted.counting)) && <p class="faint">Counting…</p>}
        {n && n.matched === "0" && !counted.counting && (
          <p>{n.complete ? "No task matches any more." : "No task that matches was found in time."}</p>
        )}
        {n && n.matched !== "0" && (
          <>
            <p>
              {!n.complete && "At least "}
              <b>{count(n.matched)}</b> {n.matched === "1" ? "task matches" : "tasks match"}
              {counted.counting && " (still counting)"}, such as:
            </p>
            <ul>
              {n.examples.slice(0, 3).map((t) => (
                <li key={t.id}>
                  <code>{t.id}</code> {t.queue} {t.kind && `· ${t.kind}`} <State of={t.state} />
                </li>
              ))}
            </ul>
          </>
        )}
      </div>
      {action === "delete" && <p>Deleted tasks are gone for good, with their payloads.</p>}
      {action === "cancel" && <p>The workers of those that run are told to stop.</p>}
      {action === "retry" && (
        <label class="check">
          <input type="checkbox" checked={careful} onChange={(e) => setCareful(e.currentTarget.checked)} />
          <span>
            Try a few first
            <small>One task goes first, then 1 % of them. If more than 10 % of those fail again, the rest stays as it is.</small>
          </span>
        </label>
      )}
      <Field label="At most so many a second" hint="Empty: as fast as possible.">
        <input type="number" min="1" max="1000000" inputMode="numeric" value={rate} onInput={(e) => setRate(e.currentTarget.value)} />
      </Field>
    </Form>
  );
}
