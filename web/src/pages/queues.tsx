import { Eraser, Layers, Pause, Play, Plus, SearchX, SlidersHorizontal, Trash2 } from "lucide";
import { useState } from "preact/hooks";
import { QueueCharts } from "../activity";
import { del, post, put } from "../api";
import { showTasks } from "../filter";
import { brief, bytes, count, duration, num, plural } from "../format";
import { useGet } from "../query";
import { QueueMarks } from "../queue-marks";
import { go, href, type Route } from "../route";
import type { Queue, QueueSettings, Rate } from "../schema";
import { newTask } from "../task-form";
import { Newest } from "../task-rows";
import { unix, useNow } from "../time";
import { ActionButton } from "../ui/action";
import { Button, Empty, Fact, Facts, Page, Panel, Pending } from "../ui/basics";
import { Command } from "../ui/command";
import { ask, Form, show } from "../ui/dialog";
import { Field } from "../ui/field";
import { WhatFails } from "./dead-letters";

export function Queues({ route }: { route: Route }) {
  const name = route.path[1];
  return name ? <One name={name} /> : <All />;
}

function All() {
  const now = useNow();
  const [find, setFind] = useState("");
  const { data, error } = useGet("queues", { limit: 1000 }, { every: 3000 });
  const shown = (data?.queues ?? []).filter((q) => q.name.toLowerCase().includes(find.toLowerCase()));
  return (
    <Page
      title="Queues"
      actions={
        (data?.queues.length ?? 0) > 8 && (
          <input
            class="find-in"
            type="search"
            aria-label="Find a queue"
            placeholder="Find a queue"
            value={find}
            onInput={(e) => setFind(e.currentTarget.value)}
          />
        )
      }
    >
      {!data ? (
        <Pending error={error} />
      ) : data.queues.length === 0 ? (
        <Empty icon={Layers} title="No queues yet">
          <p>A queue comes into being with its first task or setting.</p>
          <Command text={`rowlock enqueue hello --payload '{"name":"ada"}'`} />
        </Empty>
      ) : (
        <Panel flush>
          <div class="scroll">
            <table data-spare="3 5 7 8">
              <thead>
                <tr>
                  <th>Queue</th>
                  <th class="n">Waiting</th>
                  <th class="n">Oldest</th>
                  <th class="n">Running</th>
                  <th class="n">Scheduled</th>
                  <th class="n">Dead letters</th>
                  <th class="n">Completed</th>
                  <th class="n">Workers</th>
                  <th>
                    <span class="hidden">Actions</span>
                  </th>
                </tr>
              </thead>
              <tbody>
                {shown.map((q) => (
                  <tr key={q.name}>
                    <th scope="row">
                      <a href={href(["queues", q.name])}>{q.name}</a> <QueueMarks of={q} />
                    </th>
                    <td class="n">
                      <a href={showTasks({ queue: q.name, state: "pending" })}>{count(q.pending)}</a>
                    </td>
                    <td class="n">{q.oldest_pending_at ? brief(Math.max(0, Math.floor(now - unix(q.oldest_pending_at)))) : "–"}</td>
                    <td class="n">
                      <a href={showTasks({ queue: q.name, state: "running" })}>{count(q.running)}</a>
                      {q.settings.max_running > 0 && <span class="faint"> / {count(q.settings.max_running)}</span>}
                    </td>
                    <td class="n">{count(q.scheduled)}</td>
                    <td class="n">
                      {num(q.dead_letter) ? <a href={href("dead-letters", { queue: q.name })}>{count(q.dead_letter)}</a> : "0"}
                    </td>
                    <td class="n">{count(q.completed_total)}</td>
                    <td class="n">{q.workers}</td>
                    <td class="n">
                      <PauseButton of={q} small />
                    </td>
                  </tr>
                ))}
              </tbody>
            </table>
            {shown.length === 0 && <p class="none">No queue has “{find}” in its name.</p>}
          </div>
          {data.next_cursor && (
            <p class="none">The first {count(data.queues.length)} by name. Find others with Ctrl K, or by their address.</p>
          )}
        </Panel>
      )}
    </Page>
  );
}

function PauseButton({ of: { name, paused, draining }, small = false }: { of: Queue; small?: boolean }) {
  const held = paused || draining;
  const label = held ? "Resume" : "Pause";
  return (
    <ActionButton
      key={label}
      needs="operate"
      queue={name}
      small={small}
      icon={held ? Play : Pause}
      aria-label={small ? `${label} ${name}` : undefined}
      title={small ? label : undefined}
      run={(request_id) => post(held ? "queues/{name}:resume" : "queues/{name}:pause", { name, request_id })}
      done={held ? `Resumed ${name}` : `Paused ${name}. It still accepts tasks.`}
    >
      {!small && label}
    </ActionButton>
  );
}

const rateText = (r: Rate | undefined) =>
  r && r.tasks > 0 && `${count(r.tasks)} in ${duration(r.per_seconds || 1)}${r.burst > r.tasks ? `, ${count(r.burst)} at once` : ""}`;

function One({ name }: { name: string }) {
  const now = useNow();
  const { data, error } = useGet("queues/{name}", { name }, { every: 2000 });
  if (error && !error.transient && !data)
    return (
      <Empty icon={SearchX} title={`There is no queue ${name}`}>
        <p>A queue comes into being with its first task or setting.</p>
        <a href={href("queues")}>All queues</a>
      </Empty>
    );
  if (!data) return <Pending error={error} />;
  const q = data.queue;
  const s = q.settings;
  const tile = (label: string, value: string, to: string, text = "\u00a0", tone = "") => (
    <a class={`tile ${tone}`} href={to}>
      <span>{label}</span>
      <strong>{count(value)}</strong>
      <small>{text}</small>
    </a>
  );
  const purge = () =>
    ask({
      title: `Delete all that waits in ${q.name}?`,
      text: `${plural(num(q.pending) + num(q.scheduled) + num(q.blocked), "task")} are gone for good. Those that run go on; dead letters stay.`,
      action: "Delete them",
      danger: true,
      run: (request_id) => post("queues/{name}:purge", { name, request_id }),
      done: "The waiting tasks are being deleted",
    });
  const remove = () =>
    ask({
      title: `Delete the queue ${q.name}?`,
      text: "Its settings and its finished tasks are gone for good. The next task of its name makes a new one.",
      action: "Delete the queue",
      danger: true,
      run: async (request_id) => {
        await del("queues/{name}", { name, request_id });
        go(href("queues"));
      },
      done: `${q.name} is deleted`,
    });
  const unfinished = num(q.pending) + num(q.scheduled) + num(q.blocked) + num(q.running) + num(q.dead_letter);
  return (
    <Page
      above={<a href={href("queues")}>Queues</a>}
      title={
        <>
          {q.name} <QueueMarks of={q} />
        </>
      }
      actions={
        <>
          <PauseButton of={q} />
          <Button
            needs="operate"
            queue={q.name}
            icon={SlidersHorizontal}
            onClick={() => show((close) => <Limits queue={q} close={close} />)}
          >
            Settings
          </Button>
          <Button needs="produce" queue={q.name} icon={Plus} onClick={() => newTask(q.name)}>
            New task
          </Button>
          {num(q.pending) + num(q.scheduled) + num(q.blocked) > 0 && (
            <Button needs="operate" queue={q.name} icon={Eraser} aria-label="Delete what waits" title="Delete what waits" onClick={purge} />
          )}
          {unfinished === 0 && (
            <Button needs="operate" queue={q.name} icon={Trash2} aria-label="Delete the queue" title="Delete the queue" onClick={remove} />
          )}
        </>
      }
    >
      <div class="tiles">
        {tile(
          "Waiting",
          q.pending,
          showTasks({ queue: name, state: "pending" }),
          q.oldest_pending_at && `Oldest ${brief(Math.max(0, Math.floor(now - unix(q.oldest_pending_at))))}`,
        )}
        {tile("Running", q.running, showTasks({ queue: name, state: "running" }), plural(q.workers, "worker"))}
        {tile(
          "Scheduled",
          q.scheduled,
          showTasks({ queue: name, state: "scheduled" }),
          num(q.blocked) ? `${count(q.blocked)} wait for others` : undefined,
        )}
        {tile("Dead letters", q.dead_letter, href("dead-letters", { queue: name }), undefined, num(q.dead_letter) ? "bad" : "")}
        {tile(
          "Completed",
          q.completed_total,
          showTasks({ queue: name, state: "completed" }),
          `${count(q.failed_attempts_total)} failed attempts`,
        )}
      </div>
      <QueueCharts queue={name} />
      <div class="split">
        <div>
          <Newest queue={name} />
          {num(q.dead_letter) > 0 && <WhatFails queue={name} />}
        </div>
        <Panel title="Settings">
          <Facts>
            <Fact name="At a time">{s.max_running ? plural(s.max_running, "task") : "Any number"}</Fact>
            <Fact name="Rate">{rateText(s.rate) || "No limit"}</Fact>
            <Fact name="At a time by fair key">{s.key_max_running > 0 && count(s.key_max_running)}</Fact>
            <Fact name="Rate by fair key">{rateText(s.key_rate)}</Fact>
            <Fact name="Attempts">{s.max_attempts || 25}</Fact>
            <Fact name="Timeout">{s.timeout_seconds ? duration(s.timeout_seconds) : "None"}</Fact>
            <Fact name="Tasks expire">{s.ttl_seconds > 0 && `after ${duration(s.ttl_seconds)}`}</Fact>
            <Fact name="Full with">{num(s.max_tasks) > 0 && plural(s.max_tasks, "task")}</Fact>
            <Fact name="Dead letters go to">
              {s.dead_letter_queue && <a href={href(["queues", s.dead_letter_queue])}>{s.dead_letter_queue}</a>}
            </Fact>
            <Fact name="Finished tasks">
              kept for {duration(s.retention_seconds || 86400)}: {count(q.history_tasks)}, {bytes(q.history_bytes)}
            </Fact>
          </Facts>
        </Panel>
      </div>
    </Page>
  );
}

/** The settings that people change most; the command line has them all. */
function Limits({ queue: q, close }: { queue: Queue; close: () => void }) {
  const s = q.settings;
  const text = (n: number) => (n ? String(n) : "");
  const [form, set] = useState({
    max_running: text(s.max_running),
    tasks: text(s.rate?.tasks ?? 0),
    per: text(s.rate?.per_seconds ?? 0),
    max_attempts: text(s.max_attempts),
    timeout_seconds: text(s.timeout_seconds),
    retention_seconds: text(s.retention_seconds / 3600),
  });
  const number = (key: keyof typeof form, label: string, hint: string, step = "1") => (
    <Field label={label} hint={hint}>
      <input
        type="number"
        min="0"
        step={step}
        value={form[key]}
        onInput={({ currentTarget: { value } }) => set((now) => ({ ...now, [key]: value }))}
      />
    </Field>
  );
  const run = (request_id: string) => {
    const settings: Partial<QueueSettings> = {
      max_running: Number(form.max_running),
      max_attempts: Number(form.max_attempts),
      timeout_seconds: Number(form.timeout_seconds),
      retention_seconds: Number(form.retention_seconds) * 3600,
    };
    const fields = Object.keys(settings);
    const tasks = Number(form.tasks);
    if (tasks) settings.rate = { tasks, per_seconds: Number(form.per) || 1, burst: s.rate?.tasks === tasks ? s.rate.burst : 0 };
    return put("queues/{name}", { name: q.name, settings, fields: [...fields, "rate"], request_id });
  };
  return (
    <Form title={`Settings of ${q.name}`} action="Save" close={close} run={run} done="Saved">
      <div class="columns">
        {number("max_running", "Tasks at a time", "Empty: any number")}
        {number("max_attempts", "Attempts", "Empty: 25")}
      </div>
      <div class="columns">
        {number("tasks", "Start at most so many tasks", "Empty: no limit")}
        {number("per", "in so many seconds", "Empty: 1", "any")}
      </div>
      <div class="columns">
        {number("timeout_seconds", "Timeout of an attempt in seconds", "Empty: none", "any")}
        {number("retention_seconds", "Keep finished tasks for hours", "Empty: 24", "any")}
      </div>
      <p class="faint">
        Attempts and timeout are for tasks that come from now on. For all settings, run <code>rowlock queue set {q.name} --help</code>.
      </p>
    </Form>
  );
}
