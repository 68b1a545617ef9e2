import { useLayoutEffect, useState } from "preact/hooks";

/** Returns a signal that is aborted when the component goes away. For a dialog, that is on Cancel, on Escape and on leaving the page. */
export function useClosed(): AbortSignal {
  const [closed] = useState(() => new AbortController());
  useLayoutEffect(() => () => closed.abort(), []);
  return closed.signal;
}
