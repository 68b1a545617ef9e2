// The page's place is behind the # of its address: no server needs to know the pages, whatever stands before it.

import { useEffect, useState } from "preact/hooks";
import { type Query, search } from "./api";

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
  history.replaceState(null, "", to);
  dispatchEvent(new HashChangeEvent("hashchange"));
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
