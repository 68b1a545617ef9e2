// Short notifications in the corner of the page.

import { Store, useStore } from "../store";
import "./notes.css";

const notes = new Store<{ id: number; text: string; bad: boolean }[]>([]);
let nextID = 0;

export function note(text: string, bad = false) {
  const id = nextID++;
  notes.set([...notes.value.slice(-2), { id, text, bad }]);
  setTimeout(() => notes.set(notes.value.filter((n) => n.id !== id)), bad ? 10_000 : 4000);
}

export function Notes() {
  return (
    <div class="notes" role="status" aria-live="polite">
      {useStore(notes).map((n) => (
        <div key={n.id} class={n.bad ? "bad" : ""}>
          {n.text}
        </div>
      ))}
    </div>
  );
}
