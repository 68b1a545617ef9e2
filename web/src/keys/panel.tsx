// A queue's fair keys with their limits, holds and open breakers, and those of its kinds and of the whole queue.

import { Hand, SlidersHorizontal } from "lucide";
import { useState } from "preact/hooks";
import { showTasks } from "../filter";
import { count, quote, shellWord } from "../format";
import { nameText, readName } from "../name";
import { useGet } from "../query";
import { rateText } from "../queue-marks";
import type { Route } from "../route";
import type { Breaker, FairKey, Hold, Queue } from "../schema";
import { Button, Panel, Pending } from "../ui/basics";
import { SearchField } from "../ui/listing";
import { Tabs } from "../ui/tabs";
import { BreakerFacts } from "./breaker";
import { HoldFacts, holdTasks, LiftButton, type Restriction, targetText } from "./hold";
import { limitKey } from "./limit-form";
import "./panel.css";

const views = [
  { id: "", name: "Most pending" },
  { id: "held", name: "Held" },
  { id: "limited", name: "With own limits" },
];
const breakerView = { id: "breaker", name: "Breaker open" };

const shownKeys = 20;

/** It is omitted for a queue that has no fair keys, holds or open breakers. */
export function KeysPanel({ queue, route }: { queue: Queue; route: Route }) {
  const [only, setOnly] = useState("");
  const fair_key = readName(route.query.get("key") ?? "");
  const { name } = queue;
  const all = useGet("queues/{name}/keys", { name, limit: shownKeys, only: "" }, { every: 2000 });
  const narrowed = useGet("queues/{name}/keys", fair_key ? { name, fair_key } : only ? { name, limit: shownKeys, only } : null, {
    every: 2000,
  });
  const isNarrowed = Boolean(fair_key || only);
  const { data, error } = isNarrowed ? narrowed : all;
  const general = byTarget(all.data?.holds ?? [], all.data?.breakers ?? []);
  const hasBreakerView = queue.settings.breaker === "key" || only === breakerView.id;
  if (!isNarrowed && !error && general.length === 0 && !data?.keys.some((k) => k.key || k.hold)) return null;
  return (
    <Panel title="Fair keys, holds and breakers" flush actions={<SearchField route={route} label="Exact fair key" param="key" />}>
      {!fair_key && (
        <div class="key-views scroll">
          <Tabs label="Keys" of={hasBreakerView ? [...views, breakerView] : views} at={only} choose={setOnly} />
        </div>
      )}
      {!data ? (
        <Pending error={error} rows={3} />
      ) : (
        <div class="scroll">
          <table class="stacked roomy keys">
            <thead>
              <tr>
                <th>Key</th>
                <th class="n">Pending</th>
                <th class="n">Running</th>
                <th>Rate limit</th>
                <th>Hold or breaker</th>
                <th>
                  <span class="hidden">Actions</span>
                </th>
              </tr>
            </thead>
            <tbody>
              {general.map((restriction) => (
                <GeneralRow key={targetText(restriction.target)} queue={name} of={restriction} />
              ))}
              {data.keys.map((k) => (
                <KeyRow key={`\n${k.key}`} queue={queue} of={k} />
              ))}
            </tbody>
          </table>
          {data.keys.length === 0 && <p class="none">No keys match.</p>}
          {data.next_cursor && (
            <p class="none">
              Showing the first {count(shownKeys)}. For all, run <code>rowlock queue keys {shellWord(name)}</code>.
            </p>
          )}
          <BackoffNote queue={name} fairKey={fair_key} />
        </div>
      )}
    </Panel>
  );
}

/** Pairs the hold and the breaker of each target. */
function byTarget(holds: Hold[], breakers: Breaker[]): Restriction[] {
  const found = new Map<string, Restriction>();
  for (const hold of holds) found.set(targetText(hold.target), { target: hold.target, hold });
  for (const breaker of breakers) {
    const name = targetText(breaker.target);
    found.set(name, { ...found.get(name), target: breaker.target, breaker });
  }
  return [...found.values()];
}

/** Without this note, a key whose tasks all wait for a retry would seem to have no work. */
function BackoffNote({ queue, fairKey }: { queue: string; fairKey: string }) {
  const where = ['retry_count > 0 || failing_step != ""'];
  if (fairKey) where.push(`fair_key == ${quote(fairKey)}`);
  return (
    <p class="none">
      Scheduled tasks, such as those in a backoff, are left out.{" "}
      <a href={showTasks({ queue, state: "scheduled", where })}>List the tasks in a backoff</a>.
    </p>
  );
}

function RestrictionCell({ of: { hold, breaker } }: { of: Restriction }) {
  return (
    <td class="prose">
      {hold && <HoldFacts of={hold} />}
      {breaker && <BreakerFacts of={breaker} />}
    </td>
  );
}

/** The row of a kind or of the whole queue. */
function GeneralRow({ queue, of: restriction }: { queue: string; of: Restriction }) {
  return (
    <tr>
      <th scope="row" colSpan={4}>
        All keys: {targetText(restriction.target)}
      </th>
      <RestrictionCell of={restriction} />
      <td class="n">
        <LiftButton queue={queue} of={restriction} />
      </td>
    </tr>
  );
}

function KeyRow({ queue, of: k }: { queue: Queue; of: FairKey }) {
  const { name, settings } = queue;
  const target = { fair_key: k.key };
  const restriction = { target, hold: k.hold, breaker: k.breaker };
  const tasks = (state: "pending" | "running") => showTasks({ queue: name, state, where: [`fair_key == ${quote(k.key)}`] });
  // Per-key limits do not apply to tasks without a key.
  const maxRunning = k.key ? k.max_running || settings.key_max_running : 0;
  const rate = k.key ? [k.rate, settings.key_rate].find((r) => r?.tasks) : undefined;
  return (
    <tr>
      <th scope="row">{nameText(k.key) || <span class="faint">Without a key</span>}</th>
      <td class="n" data-is="Pending">
        <a href={tasks("pending")}>{count(k.pending)}</a>
      </td>
      <td class="n" data-is="Running">
        <a href={tasks("running")}>{count(k.running)}</a>
        {maxRunning > 0 && <span class={k.max_running ? "" : "faint"}> / {count(maxRunning)}</span>}
      </td>
      <td class={k.rate?.tasks ? "" : "faint"} data-is="Rate">
        {rate ? rateText(rate) : "None"}
      </td>
      <RestrictionCell of={restriction} />
      <td class="n">
        {(k.hold || k.breaker) && <LiftButton queue={name} of={restriction} />}{" "}
        {!k.hold && (
          <Button
            needs="HoldTasks"
            queue={name}
            small
            icon={Hand}
            aria-label={`Hold ${targetText(target)}`}
            onClick={() => holdTasks(name, target)}
          >
            Hold
          </Button>
        )}{" "}
        {k.key && (
          <Button
            needs="SetKeyLimits"
            queue={name}
            small
            icon={SlidersHorizontal}
            aria-label={`Limits of ${nameText(k.key)}`}
            title="Limits"
            onClick={() => limitKey(queue, k)}
          />
        )}
      </td>
    </tr>
  );
}
