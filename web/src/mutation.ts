// Every change that the dashboard makes goes through useMutation, so that it is applied once.

import { useRef, useState } from "preact/hooks";
import { requestID } from "./api";
import { type Failure, toFailure } from "./http";
import { refresh } from "./query";

export interface Mutation {
  /** Starts the change, unless it is already pending. */
  mutate(): void;
  pending: boolean;
  error: Failure | undefined;
  /** Whether an attempt has failed, but may have been applied. */
  inDoubt: boolean;
  /** Whether an attempt may have been applied, and the next one has another request ID, so that both can take effect. */
  mayApplyTwice: boolean;
  /** Starts a new intent, for example after the input has changed: clears the error and the request ID. */
  reset(): void;
}

/** Makes a change. `repeated` is true if an earlier attempt with this request ID may have been applied. */
export type Run<T = unknown> = (requestID: string, repeated: boolean) => Promise<T>;

/** Handles the failure of a removal for which the API has no request ID. Its repetition finds nothing to remove, which is a success. */
export function unlessRemoved(repeated: boolean) {
  return (e: unknown): undefined => {
    if (!repeated || toFailure(e).status !== 404) throw e;
  };
}

interface Callbacks<T> {
  onSuccess?: (result: T) => void;
  onError?: (error: Failure) => void;
}

/**
 * Runs a change with one request ID per intent. If the outcome is unknown, as after a proxy's 502, the next attempt has the same ID,
 * so the server does not apply the change again.
 */
export function useMutation<T>(run: Run<T>, { onSuccess, onError }: Callbacks<T> = {}): Mutation {
  const [state, setState] = useState<{ pending: boolean; error?: Failure }>({ pending: false });
  const intent = useRef({ id: "", inDoubt: "", pending: false }).current; // a second event can arrive before the next render
  const mutate = async () => {
    if (intent.pending) return;
    intent.pending = true;
    intent.id ||= requestID();
    const { id } = intent;
    setState({ pending: true });
    try {
      const result = await run(id, id === intent.inDoubt);
      intent.id = "";
      intent.inDoubt = "";
      setState({ pending: false });
      onSuccess?.(result);
    } catch (e) {
      const error = toFailure(e);
      if (error.transient) intent.inDoubt = id;
      else intent.id = "";
      setState({ pending: false, error });
      onError?.(error);
    } finally {
      intent.pending = false;
      void refresh();
    }
  };
  const reset = () => {
    intent.id = "";
    if (state.error) setState({ pending: intent.pending });
  };
  const inDoubt = intent.inDoubt !== "";
  const mayApplyTwice = inDoubt && intent.inDoubt !== intent.id;
  return { mutate: () => void mutate(), pending: state.pending, error: state.error, inDoubt, mayApplyTwice, reset };
}
