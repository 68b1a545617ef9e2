// Ties a BulkRun to its dialog.

import { useState } from "preact/hooks";
import { useClosed } from "../ui/closed";
import { note } from "../ui/notes";
import { BulkRun, type Plan } from "./run";

/**
 * Returns the function that submits a bulk change. Closing the dialog stops the change, and a notification says how far it got. A run
 * that fails after it had an effect is kept, and the next submission continues it. `changed` is called whenever such a run stops.
 */
export function useRun(plan: () => Plan, changed?: () => void) {
  const closed = useClosed();
  const [state, setState] = useState<{ run?: BulkRun; busy?: boolean }>({});
  const submit = async () => {
    const run = state.run ?? new BulkRun(plan());
    const progressed = () => setState({ run, busy: true });
    const confirmUnload = (e: Event) => e.preventDefault(); // a closed tab could not say how far it got
    addEventListener("beforeunload", confirmUnload);
    progressed();
    try {
      await run.proceed(closed, progressed);
      if (run.finished && !run.hasEffect) throw new Error(run.summary());
      return run.finished;
    } finally {
      removeEventListener("beforeunload", confirmUnload);
      setState(run.hasEffect ? { run } : {});
      if (run.hasEffect) changed?.();
      if (run.finished && (run.hasEffect || closed.aborted)) note(run.summary(), run.changed < run.total);
      else if (closed.aborted) note(`Stopped. ${run.summary()}`, true);
    }
  };
  return { ...state, submit };
}
