import { PartyPopper, RotateCcw, Trash2 } from "lucide";
import { ChooseQueue } from "../choose-queue";
import { showTasks } from "../filter";
import { count, died, plural, quote } from "../format";
import { operate } from "../operate";
import { useGet } from "../query";
import { href, type Route } from "../route";
import type { DeadLetterGroup, Selection } from "../schema";
import { Button, Empty, Page, Panel, Pending, When } from "../ui/basics";
import "./dead-letters.css";

export function DeadLetters({ route }: { route: Route }) {
  const queue = route.query.get("queue") ?? "";
  const { data, error } = useGet("dead-letter-groups", { queue, limit: 200 });
  const all: Selection = { queue, states: ["dead_letter"] };
  const named = queue ? `all dead letters of ${queue}` : "all dead letters";
  return (
    <Page
      title="Dead letters"
      above={queue && <a href={href("dead-letters")}>All queues</a>}
      actions={
        data &&
        data.groups.length > 0 && (
          <>
            <Button
              needs="operate"
              queue={queue || "*"}
              icon={RotateCcw}
              onClick={() => operate({ action: "retry", selection: all, what: named })}
            >
              Retry all
            </Button>
            <Button
              needs="operate"
              queue={queue || "*"}
              icon={Trash2}
              onClick={() => operate({ action: "delete", selection: all, what: named })}
            >
              Delete all
            </Button>
          </>
        )
      }
    >
      {error?.status === 403 && !queue ? (
        <ChooseQueue to={(name) => href("dead-letters", { queue: name })} />
      ) : !data ? (
        <Pending error={error} rows={5} />
      ) : data.groups.length === 0 ? (
        <Empty icon={PartyPopper} title="No dead letters">
          <p>Tasks come here when all their attempts have failed, and stay until somebody retries or deletes them.</p>
          {queue && <a href={href("dead-letters")}>Look at all queues</a>}
        </Empty>
      ) : (
        <>
          <p class="lead">
            {data.complete ? "" : "Over "}
            {plural(data.tasks_total, "task")} by {plural(data.groups_total, "cause")}
            {queue && (
              <>
                {" "}
                in <b>{queue}</b>
              </>
            )}
            . Errors that differ only in numbers and names count as one.
          </p>
          <Causes of={data.groups} />
        </>
      )}
    </Page>
  );
}

/** The most frequent causes, in a queue or in all. */
export function WhatFails({ queue = "" }: { queue?: string }) {
  const { data, error } = useGet("dead-letter-groups", { queue, limit: 3 });
  if (error?.status === 403) return null; // a leader of an earlier version requires a queue from scoped tokens
  return (
    <Panel title="What fails" flush actions={<a href={href("dead-letters", { queue })}>All causes</a>}>
      {data ? <Causes of={data.groups} /> : <Pending error={error} rows={2} />}
    </Panel>
  );
}

const Causes = ({ of: groups }: { of: DeadLetterGroup[] }) => (
  <ul class="causes">
    {groups.map((g) => (
      <Cause key={`${g.queue}\n${g.kind}\n${g.fingerprint}`} of={g} />
    ))}
  </ul>
);

function Cause({ of: g }: { of: DeadLetterGroup }) {
  const where = `fingerprint == ${quote(g.fingerprint)}`;
  const selection: Selection = { queue: g.queue, kind: g.kind, states: ["dead_letter"], where };
  const tasks = showTasks({ state: "dead_letter", queue: g.queue, kind: g.kind, where: [where] });
  const what = `${g.kind || g.queue} with this error`;
  return (
    <li>
      <a class="amount" href={tasks} aria-label={`Show ${plural(g.tasks, "task")}`}>
        {count(g.tasks)}
      </a>
      <div class="grow">
        <a class="error-text" href={tasks}>
          {g.example_error || died(g.example_reason)}
        </a>
        <small>
          <a href={href(["queues", g.queue])}>{g.queue}</a>
          {g.kind && ` · ${g.kind}`}
          {g.example_error && ` · ${died(g.example_reason)}`} · last <When at={g.last_at} />
          {g.tasks !== "1" && (
            <>
              , first <When at={g.first_at} />
            </>
          )}
          {" · "}
          <a href={href(["tasks", g.example_id])}>Latest</a>
        </small>
      </div>
      <div class="actions">
        <Button needs="operate" queue={g.queue} small icon={RotateCcw} onClick={() => operate({ action: "retry", selection, what })}>
          Retry
        </Button>
        <Button
          needs="operate"
          queue={g.queue}
          small
          icon={Trash2}
          aria-label="Delete"
          title="Delete"
          onClick={() => operate({ action: "delete", selection, what })}
        />
      </div>
    </li>
  );
}
