import type { IconNode } from "lucide";
import type { RefObject } from "preact";
import { useId, useState } from "preact/hooks";
import { Icon } from "./icon";
import "./combobox.css";

export interface Option {
  icon: IconNode;
  label: string;
  value?: string; // shown as what it is: the user's or the cluster's own text
  run: () => void;
}

interface Props {
  label: string;
  placeholder: string;
  text: string;
  setText: (text: string) => void;
  options: Option[];
  always?: boolean; // the options are shown without the focus too
  input?: RefObject<HTMLInputElement | null>;
  leave?: () => void; // Backspace in an empty field
  opened?: () => void;
}

/** A field that offers what its text may mean. */
export function Combobox({ label, placeholder, text, setText, options, always = false, input, leave, opened }: Props) {
  const [open, setOpen] = useState(always);
  const [at, setAt] = useState(0);
  const id = useId();
  const list = open ? options : [];
  const choose = (o: Option | undefined) => {
    if (!o) return;
    setText("");
    setAt(0);
    setOpen(always);
    o.run();
  };
  const pressed = (e: KeyboardEvent) => {
    const step = { ArrowDown: 1, ArrowUp: -1 }[e.key];
    if (step) {
      setOpen(true);
      setAt((at + step + list.length) % Math.max(1, list.length));
    } else if (e.key === "Enter") choose(list[at] ?? list[0]);
    else if (e.key === "Escape" && !always && open) setOpen(false);
    else if (e.key === "Backspace" && !text && leave) leave();
    else return;
    e.preventDefault();
  };
  return (
    <div class={`combobox ${always ? "always" : ""}`}>
      <input
        ref={input}
        role="combobox"
        aria-label={label}
        aria-expanded={list.length > 0}
        aria-controls={id}
        aria-autocomplete="list"
        aria-activedescendant={list[at] && `${id}-${at}`}
        placeholder={placeholder}
        autocomplete="off"
        spellcheck={false}
        value={text}
        onInput={(e) => {
          setText(e.currentTarget.value);
          setAt(0);
          setOpen(true);
        }}
        onFocus={() => {
          setOpen(true);
          opened?.();
        }}
        onBlur={() => setOpen(always)}
        onKeyDown={pressed}
      />
      <ul id={id} role="listbox" aria-label={label} hidden={list.length === 0}>
        {list.map((o, i) => (
          <li
            key={i}
            id={`${id}-${i}`}
            role="option"
            aria-selected={i === at}
            onMouseMove={() => i !== at && setAt(i)}
            onMouseDown={(e) => {
              e.preventDefault();
              choose(o);
            }}
          >
            <Icon of={o.icon} />
            <span>{o.label}</span>
            {o.value !== undefined && <b>{o.value}</b>}
          </li>
        ))}
      </ul>
    </div>
  );
}
