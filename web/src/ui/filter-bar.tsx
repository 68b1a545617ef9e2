import { Code, Cpu, Hash, Layers, ListFilter, Tag as TagIcon, TriangleAlert, X } from "lucide";
import { useEffect, useRef, useState } from "preact/hooks";
import type { Filter } from "../filter";
import { quote } from "../format";
import { useGet } from "../query";
import { go, href } from "../route";
import { taskID } from "../task-id";
import { Combobox, type Option } from "./combobox";
import { Icon } from "./icon";
import { isTyping } from "./typing";
import "./filter-bar.css";

const examples = ['age > duration("1h")', 'error.contains("timeout")', "retry_count > 3"];

/** The filter as chips, and a field for more. */
export function FilterBar({ filter: f, change }: { filter: Filter; change: (next: Partial<Filter>) => void }) {
  const input = useRef<HTMLInputElement>(null);
  const [used, use] = useState(false);
  const queues = useGet("queues", used ? { limit: 1000 } : null, { every: 30_000 }).data?.queues ?? [];
  const workers = useGet("workers", used ? {} : null, { every: 30_000 }).data?.workers ?? [];
  useEffect(() => {
    const pressed = (e: KeyboardEvent) => {
      if (e.key !== "/" || e.ctrlKey || e.metaKey || isTyping(e.target)) return;
      e.preventDefault();
      input.current?.focus();
    };
    addEventListener("keydown", pressed);
    return () => removeEventListener("keydown", pressed);
  }, []);

  const add = (where: string) => change({ where: [...f.where.filter((w) => w !== where), where] });
  const options = (text: string): Option[] => {
    const has = (name: string) => name.toLowerCase().includes(text.toLowerCase());
    const out: Option[] = queues
      .filter((q) => q.name !== f.queue && has(q.name))
      .slice(0, text ? 5 : 4)
      .map((q) => ({ icon: Layers, label: "Queue", value: q.name, run: () => change({ queue: q.name }) }));
    if (!text) return [...out, ...examples.map((e) => ({ icon: Code, label: "Only where", value: e, run: () => add(e) }))];
    const id = taskID(text);
    if (id) out.unshift({ icon: Hash, label: "Open task", value: id, run: () => go(href(["tasks", id])) });
    for (const name of new Set(workers.flatMap((w) => w.info?.worker_id ?? [])))
      if (has(name) && out.length < 7) out.push({ icon: Cpu, label: "Worker", value: name, run: () => change({ worker: name }) });
    const label = /^([\w.-]+)=(.*)$/.exec(text);
    if (label)
      out.push({
        icon: TagIcon,
        label: "Label",
        value: text,
        run: () => add(`labels[${quote(label[1] ?? "")}] == ${quote(label[2] ?? "")}`),
      });
    const expression = { icon: Code, label: "Only where", value: text, run: () => add(text) };
    if (/[=<>!&|(]/.test(text)) return [expression, ...out];
    return [
      ...out,
      { icon: ListFilter, label: "Kind", value: text, run: () => change({ kind: text }) },
      { icon: TriangleAlert, label: "Error contains", value: text, run: () => add(`error.contains(${quote(text)})`) },
      expression,
    ];
  };

  const chips: [name: string, value: string, without: Partial<Filter>][] = [];
  if (f.queue) chips.push(["Queue", f.queue, { queue: "" }]);
  if (f.kind) chips.push(["Kind", f.kind, { kind: "" }]);
  if (f.worker) chips.push(["Worker", f.worker, { worker: "" }]);
  for (const w of f.where) chips.push(["", w, { where: f.where.filter((other) => other !== w) }]);
  const drop = (without: Partial<Filter>) => {
    change(without);
    input.current?.focus();
  };
  return (
    // biome-ignore lint/a11y/useKeyWithClickEvents: the click only focuses the input, which the keyboard reaches itself
    <div class="filter" role="search" onClick={(e) => e.target === e.currentTarget && input.current?.focus()}>
      <Icon of={ListFilter} />
      {chips.map(([name, value, without]) => (
        <span class="chip" key={name + value}>
          {name && <small>{name}</small>}
          <span class={name ? "" : "code"}>{value}</span>
          <button type="button" aria-label={`Remove ${name} ${value}`} onClick={() => drop(without)}>
            <Icon of={X} size={12} />
          </button>
        </span>
      ))}
      <Combobox
        label="Filter"
        placeholder={chips.length ? "And…" : "Filter by queue, kind, worker, error, label=value or an expression"}
        input={input}
        options={options}
        opened={() => use(true)}
        leave={() => chips.length && change(chips.at(-1)?.[2] ?? {})}
      />
      <kbd title="Press / to filter">/</kbd>
    </div>
  );
}
