// One line of a viewer: colors, links and search highlights.

import { useState } from "preact/hooks";
import { count } from "../format";
import { type Span, textOf } from "./json";

/** Splits spans where the query occurs, also across spans, and marks those parts. */
export function highlight(spans: Span[], query: string): (Span & { marked?: boolean })[] {
  if (!query) return spans;
  const pattern = new RegExp(query.replace(/[.*+?^${}()|[\]\\]/g, "\\$&"), "gi");
  const cuts = [...textOf(spans).matchAll(pattern)].slice(0, 200).flatMap((m) => [m.index, m.index + m[0].length]);
  const out = [];
  let position = 0;
  let next = 0;
  for (const span of spans) {
    for (let rest = span.text; rest;) {
      while ((cuts[next] ?? Infinity) <= position) next++;
      const text = rest.slice(0, (cuts[next] ?? Infinity) - position);
      out.push({ ...span, text, marked: next % 2 === 1 });
      position += text.length;
      rest = rest.slice(text.length);
    }
  }
  return out;
}

const urlPattern = /(https?:\/\/[^\s"'<>\\]*[^\s"'<>\\.,;:!?)\]])/;

const linked = (text: string) =>
  text.split(urlPattern).map((part, i) =>
    i % 2 ? (
      <a key={i} href={part} target="_blank" rel="noreferrer noopener">
        {part}
      </a>
    ) : (
      part
    ),
  );

const longSpan = 2000;

export function Spans({ of, query }: { of: Span[]; query: string }) {
  const [whole, setWhole] = useState(false);
  return (
    <>
      {highlight(of, query).map(({ text, style, marked }, i) => {
        if (marked) return <mark key={i}>{text}</mark>;
        const hidden = whole ? 0 : text.length - longSpan;
        return (
          <span key={i} class={style}>
            {hidden > 0 ? text.slice(0, longSpan) : query ? text : linked(text)}
            {hidden > 0 && (
              <button type="button" class="link more" onClick={() => setWhole(true)}>
                … {count(hidden)} more characters
              </button>
            )}
          </span>
        );
      })}
    </>
  );
}
