import { Code, Cpu, Hash, Layers, ListFilter, Plus, Search, Send, X } from "lucide";
import { useEffect, useRef, useState } from "preact/hooks";
import { type Filter, isExpression, toSearchText } from "../filter";
import { quote } from "../format";
import { useQueues } from "../listing";
import { nameText, readName, trim } from "../name";
import { useGet, usePoll } from "../query";
import { filterOrSearch, openOrSearch } from "../search-input";
import { taskID } from "../task-id";
import { searchPage } from "../task-search";
import { Combobox, type Option } from "./combobox";
import { Icon } from "./icon";
import { isTyping } from "./typing";
import "./filter-bar.css";

const examples = ["payload.order == 4711", 'age > duration("1h")', "retry_count > 3"];
const maxKinds = 4;

/** Finds kinds that contain a text. Each request excludes the kinds found so far. */
async function findKinds(text: string, signal: AbortSignal): Promise<string[]> {
  await new Promise((resolve) => setTimeout(resolve, 200)); // the next keystroke aborts this search
  const kinds: string[] = [];
  while (kinds.length < maxKinds) {
    const where = [`kind.contains(${quote(text)})`, ...kinds.map((k) => `kind != ${quote(k)}`)].join(" && ");
    const [task] = (await searchPage({ where, limit: 1, omit_payload: true }, signal)).tasks;
    if (!task) break;
    kinds.push(task.kind);
  }
  return kinds;
}

interface Chip {
  name: string;
  value: string;
  /** Returns the change that gives the chip another value; an empty value removes it. */
  set: (value: string) => Partial<Filter>;
}

function chipsOf(f: Filter): Chip[] {
  const chips: Chip[] = [
    { name: "Queue", value: f.queue, set: (queue) => ({ queue }) },
    { name: "Kind", value: nameText(f.kind), set: (kind) => ({ kind: readName(kind) }) },
    { name: "Worker", value: f.worker, set: (worker) => ({ worker }) },
    { name: "Signal", value: nameText(f.signal), set: (signal) => ({ signal: readName(signal) }) },
    ...f.where.map((value) => ({
      name: "Where",
      value,
      set: (next: string) => ({ where: f.where.map((w) => (w === value ? next : w)).filter(Boolean) }),
    })),
    { name: "Text", value: f.text, set: (text) => ({ text }) },
  ];
  return chips.filter((c) => c.value);
}

/** The search box. It shows the filter as chips, which a click edits. */
export function FilterBar({ filter: f, change }: { filter: Filter; change: (next: Partial<Filter>) => void }) {
  const input = useRef<HTMLInputElement>(null);
  const [used, setUsed] = useState(false);
  const [typed, setTyped] = useState("");
  const [editing, setEditing] = useState<Chip>();
  const text = trim(typed);
  const queues = useQueues({ needed: used }).items ?? [];
  const workers = useGet("workers", used ? {} : null, { every: 30_000 }).data?.workers ?? [];
  const kindLike = /^(?=.*[a-z])[\w.:/-]{2,}$/i.test(text);
  const kinds = usePoll(kindLike ? ["kinds", text] : null, (signal) => findKinds(text, signal), { paused: true }).data ?? [];
  useEffect(() => {
    const pressed = (e: KeyboardEvent) => {
      if (e.key !== "/" || e.ctrlKey || e.metaKey || isTyping(e.target)) return;
      e.preventDefault();
      input.current?.focus();
    };
    addEventListener("keydown", pressed);
    return () => removeEventListener("keydown", pressed);
  }, []);

  const chips = chipsOf(f);
  const edited = editing && chips.find((c) => c.name === editing.name && c.value === editing.value);
  const expression = (value: string): Option => ({
    icon: Code,
    label: "Expression",
    value,
    run: () => change({ where: [...f.where.filter((w) => w !== value), value] }),
  });
  const options = (): Option[] => {
    if (edited) return [{ icon: ListFilter, label: edited.name, value: text, run: () => change(edited.set(text)) }];
    const matching = (names: string[], limit: number) =>
      [...new Set(names)].filter((name) => name.toLowerCase().includes(text.toLowerCase())).slice(0, limit);
    const queueOptions = matching(
      queues.map((q) => q.name).filter((name) => name !== f.queue),
      4,
    ).map((queue) => ({ icon: Layers, label: "Queue", value: queue, run: () => change({ queue }) }));
    if (!text) return [...queueOptions, ...examples.map(expression)];
    const search = { icon: Search, label: "Search for", value: toSearchText(text), run: () => change({ text: toSearchText(text) }) };
    if (isExpression(text)) return [{ ...expression(text), run: () => filterOrSearch(text, expression(text).run, search.run) }, search];
    const id = text.startsWith("0") && taskID(text);
    return [
      ...(id ? [{ icon: Hash, label: "Open task", value: id, run: () => openOrSearch(id, search.run) }] : []),
      search,
      ...(f.text
        ? [{ icon: Plus, label: "Add to the search", value: text, run: () => change({ text: `${f.text} ${search.value}` }) }]
        : []),
      ...queueOptions,
      ...kinds.map((kind) => ({ icon: ListFilter, label: "Kind", value: nameText(kind), run: () => change({ kind }) })),
      ...matching(
        workers.flatMap((w) => w.info?.worker_id ?? []),
        3,
      ).map((worker) => ({ icon: Cpu, label: "Worker", value: worker, run: () => change({ worker }) })),
      { icon: Send, label: "Waiting for signal", value: text, run: () => change({ signal: readName(text) }) },
      expression(text),
    ];
  };
  const edit = (chip: Chip) => {
    setEditing(chip);
    setTyped(chip.value);
    input.current?.focus();
  };
  return (
    <div class="filter" role="search">
      <Icon of={Search} />
      {chips.map((chip) => (
        <span class={`chip ${chip === edited ? "editing" : ""}`} key={chip.name + chip.value}>
          <button type="button" class="chip-text" title="Edit" aria-label={`Edit ${chip.name} ${chip.value}`} onClick={() => edit(chip)}>
            <small>{chip.name}</small> <span class={chip.name === "Where" ? "code" : ""}>{chip.value}</span>
          </button>
          <button type="button" aria-label={`Remove ${chip.name} ${chip.value}`} onClick={() => change(chip.set(""))}>
            <Icon of={X} size={12} />
          </button>
        </span>
      ))}
      <Combobox
        label="Search"
        placeholder={chips.length ? "Search or filter" : "Search payloads, labels and errors: 4711, customer=211, mailbox full"}
        input={input}
        text={typed}
        setText={(next) => {
          setTyped(next);
          if (!next) setEditing(undefined);
        }}
        options={options()}
        opened={() => setUsed(true)}
        leave={() => chips.length && change(chips.at(-1)?.set("") ?? {})}
      />
      <kbd title="Press / to search">/</kbd>
    </div>
  );
}
