// Ties a BulkRun to its dialog.

import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { useClosed } from "../ui/closed";
import { note } from "../ui/notes";
import type { BulkRun, Pace } from "./run";

interface Options {
  /** Creates the run. It may read from the server, but changes nothing. */
  prepare: (signal: AbortSignal) => Promise<BulkRun>;
  pace: Pace;
  /** Called when a run that had an effect ends or is interrupted. */
  changed?: () => void;
}

/**
 * Returns the function that submits a bulk change. Closing the dialog stops the change, and a notification says how far it got. A run
 * that fails after it had an effect is kept, and the next submission continues it.
 */
export function useRun({ prepare, pace, changed }: Options) {
  const closed = useClosed();
  const run = useRef<BulkRun>(undefined);
  const [busy, setBusy] = useState(false);
  const [, render] = useState(0);
  useLayoutEffect(() => {
    if (!busy) return;
    const confirmUnload = (e: Event) => e.preventDefault(); // a closed tab could not say how far it got
    addEventListener("beforeunload", confirmUnload);
    return () => removeEventListener("beforeunload", confirmUnload);
  }, [busy]);

  const submit = async () => {
    setBusy(true);
    try {
      run.current ??= await prepare(closed);
      await run.current.proceed(pace, closed, () => render((n) => n + 1));
      if (run.current.finished && !run.current.hasEffect) throw new Error(run.current.summary());
    } finally {
      const ended = run.current;
      if (!ended?.hasEffect) run.current = undefined;
      setBusy(false);
      if (ended?.hasEffect) changed?.();
      if (ended?.finished && (ended.hasEffect || closed.aborted)) note(ended.summary(), ended.changed < ended.total);
      else if (closed.aborted) note(`Stopped. ${ended?.summary() ?? "No task was changed."}`, true);
    }
  };
  return { submit, busy, run: run.current };
}
