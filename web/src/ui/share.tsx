import { count, plural, word } from "../format";
import "./share.css";

const order = ["completed", "running", "waiting", "dead_letter", "cancelled", "deleted"];

/** A bar that shows how many tasks are in each state. */
export function Share({ counts, total }: { counts: Record<string, number>; total: number }) {
  const parts = order.filter((state) => counts[state]).map((state) => ({ state, n: counts[state] ?? 0 }));
  const text = parts.map((p) => `${count(p.n)} ${word(p.state).toLowerCase()}`).join(", ");
  return (
    <div class={`share ${counts.dead_letter ? "failing" : ""}`} title={text}>
      <div aria-hidden="true">
        {parts.map((p) => (
          <i key={p.state} class={`is-${p.state}`} style={{ flexGrow: p.n }} />
        ))}
      </div>
      <span>
        {count(counts.completed ?? 0)} / {count(total)}
        <span class="hidden"> completed: {text}</span>
        {Boolean(counts.dead_letter) && (
          <>
            {" · "}
            <span class="error unbroken">{plural(counts.dead_letter ?? 0, "dead letter")}</span>
          </>
        )}
      </span>
    </div>
  );
}
