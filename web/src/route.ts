// The page's place is behind the # of its address: no server needs to know the pages, whatever stands before it.

import { useEffect, useState } from "preact/hooks";
import { type Query, requestID, search } from "./api";

export interface Route {
  path: string[];
  query: URLSearchParams;
}

function read(): Route {
  const [path = "", query = ""] = location.hash.replace(/^#\/?/, "").split("?", 2);
  return { path: path.split("/").filter(Boolean).map(safely), query: new URLSearchParams(query) };
}

function safely(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

export const href = (path: string[] | string, query: Query = {}) =>
  `#/${typeof path === "string" ? path : path.map(encodeURIComponent).join("/")}${search(query)}`;

export function go(to: string, replace = false) {
  if (!replace) {
    location.hash = to;
    return;
  }
  history.replaceState(history.state, "", to);
  dispatchEvent(new HashChangeEvent("hashchange"));
}

/** Identifies the current entry of the browser's history. Back and Forward return to an earlier ID. */
export function historyEntry(): string {
  if (!history.state?.entry) history.replaceState({ entry: requestID() }, "");
  return history.state.entry;
}

// The browser would restore the scroll position before the page has its data.
history.scrollRestoration = "manual";
const scrollPositions = new Map<string, number>();
let shownEntry = historyEntry();
addEventListener("hashchange", () => {
  scrollPositions.set(shownEntry, scrollY);
  shownEntry = historyEntry();
});

/** Scrolls to where the user left this history entry, as soon as the page is long enough. It returns a function that cancels this. */
export function restoreScroll(): () => void {
  const top = scrollPositions.get(historyEntry()) ?? 0;
  const deadline = performance.now() + 3000;
  let frame = 0;
  const attempt = () => {
    scrollTo(0, top);
    if (scrollY < top - 1 && performance.now() < deadline) frame = requestAnimationFrame(attempt);
  };
  attempt();
  return () => cancelAnimationFrame(frame);
}

export function useRoute(): Route {
  const [route, set] = useState(read);
  useEffect(() => {
    const changed = () => set(read());
    addEventListener("hashchange", changed);
    changed(); // a page within may have changed it already
    return () => removeEventListener("hashchange", changed);
  }, []);
  return route;
}
