import type { ComponentChildren } from "preact";
import { useEffect, useRef } from "preact/hooks";
import "./tabs.css";

export interface Tab {
  id: string;
  name: string;
  count?: ComponentChildren;
}

/** A single choice. The tabs are radio buttons, so the arrow keys work. */
export function Tabs({ label, of, at, choose }: { label: string; of: Tab[]; at: string; choose: (id: string) => void }) {
  const box = useRef<HTMLDivElement>(null);
  useEffect(() => {
    const frame = box.current?.parentElement; // it scrolls on small screens
    const chosen = box.current?.querySelector<HTMLElement>("label:has(:checked)");
    if (frame && chosen && frame.scrollWidth > frame.clientWidth)
      frame.scrollLeft = chosen.offsetLeft + chosen.offsetWidth / 2 - frame.clientWidth / 2;
  }, [at]);
  return (
    <div ref={box} class="tabs" role="radiogroup" aria-label={label}>
      {of.map((t) => (
        <label key={t.id}>
          <input type="radio" name={label} checked={t.id === at} onChange={() => choose(t.id)} />
          <span>
            {t.name}
            {t.count !== undefined && <em>{t.count}</em>}
          </span>
        </label>
      ))}
    </div>
  );
}
