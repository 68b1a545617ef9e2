// A queue's fair keys with their limits and holds, and the holds on its kinds and on the whole queue.

import { Hand, SlidersHorizontal } from "lucide";
import { useState } from "preact/hooks";
import { showTasks } from "../filter";
import { count, quote } from "../format";
import { useGet } from "../query";
import { rateText } from "../queue-marks";
import type { Route } from "../route";
import type { FairKey, Hold, Queue } from "../schema";
import { Button, Panel, Pending } from "../ui/basics";
import { SearchField } from "../ui/listing";
import { Tabs } from "../ui/tabs";
import { HoldFacts, holdTasks, LiftButton, targetText } from "./hold";
import { limitKey } from "./limit-form";
import "./panel.css";

const views = [
  { id: "", name: "Most pending" },
  { id: "held", name: "Held" },
  { id: "limited", name: "With own limits" },
];

const shownKeys = 20;

/** It is omitted for a queue that uses neither fair keys nor holds. */
export function KeysPanel({ queue, route }: { queue: Queue; route: Route }) {
  const [only, setOnly] = useState("");
  const fair_key = route.query.get("key") ?? "";
  const { name } = queue;
  const all = useGet("queues/{name}/keys", { name, limit: shownKeys, only: "" }, { every: 2000 });
  const narrowed = useGet("queues/{name}/keys", fair_key ? { name, fair_key } : only ? { name, limit: shownKeys, only } : null, {
    every: 2000,
  });
  const isNarrowed = Boolean(fair_key || only);
  const { data, error } = isNarrowed ? narrowed : all;
  const holds = all.data?.holds ?? [];
  if (!isNarrowed && !error && holds.length === 0 && !data?.keys.some((k) => k.key || k.hold)) return null;
  return (
    <Panel title="Fair keys and holds" flush actions={<SearchField route={route} label="Exact fair key" param="key" />}>
      {!fair_key && (
        <div class="key-views scroll">
          <Tabs label="Keys" of={views} at={only} choose={setOnly} />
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
                <th>Hold</th>
                <th>
                  <span class="hidden">Actions</span>
                </th>
              </tr>
            </thead>
            <tbody>
              {holds.map((h) => (
                <HoldRow key={targetText(h.target)} queue={name} of={h} />
              ))}
              {data.keys.map((k) => (
                <KeyRow key={`\n${k.key}`} queue={queue} of={k} />
              ))}
            </tbody>
          </table>
          {data.keys.length === 0 && <p class="none">No keys match.</p>}
          {data.next_cursor && (
            <p class="none">
              Showing the first {count(shownKeys)}. For all, run <code>rowlock queue keys {name}</code>.
            </p>
          )}
        </div>
      )}
    </Panel>
  );
}

function HoldRow({ queue, of: h }: { queue: string; of: Hold }) {
  return (
    <tr>
      <th scope="row" colSpan={4}>
        All keys: {targetText(h.target)}
      </th>
      <td class="prose">
        <HoldFacts of={h} />
      </td>
      <td class="n">
        <LiftButton queue={queue} target={h.target} />
      </td>
    </tr>
  );
}

function KeyRow({ queue, of: k }: { queue: Queue; of: FairKey }) {
  const { name, settings } = queue;
  const target = { fair_key: k.key };
  const tasks = (state: "pending" | "running") => showTasks({ queue: name, state, where: [`fair_key == ${quote(k.key)}`] });
  // Per-key limits do not apply to tasks without a key.
  const maxRunning = k.key ? k.max_running || settings.key_max_running : 0;
  const rate = k.key ? [k.rate, settings.key_rate].find((r) => r?.tasks) : undefined;
  return (
    <tr>
      <th scope="row">{k.key || <span class="faint">Without a key</span>}</th>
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
      <td class="prose">{k.hold && <HoldFacts of={k.hold} />}</td>
      <td class="n">
        {k.hold ? (
          <LiftButton queue={name} target={target} />
        ) : (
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
            aria-label={`Limits of ${k.key}`}
            title="Limits"
            onClick={() => limitKey(queue, k)}
          />
        )}
      </td>
    </tr>
  );
}
