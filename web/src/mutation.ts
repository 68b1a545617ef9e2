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
  /** Starts a new intent, for example after the input has changed: clears the error and the request ID. */
  reset(): void;
}

interface Callbacks<T> {
  onSuccess?: (result: T) => void;
  onError?: (error: Failure) => void;
}

/**
 * Runs a change with one request ID per intent. If the outcome is unknown, as after a proxy's 502, the next attempt has the same ID,
 * so the server does not apply the change again.
 */
export function useMutation<T>(run: (requestID: string) => Promise<T>, { onSuccess, onError }: Callbacks<T> = {}): Mutation {
  const [state, setState] = useState<{ pending: boolean; error?: Failure }>({ pending: false });
  const intent = useRef({ id: "", pending: false }).current; // a second event can arrive before the next render
  const mutate = async () => {
    if (intent.pending) return;
    intent.pending = true;
    intent.id ||= requestID();
    setState({ pending: true });
    try {
      const result = await run(intent.id);
      intent.id = "";
      setState({ pending: false });
      onSuccess?.(result);
    } catch (e) {
      const error = toFailure(e);
      if (!error.transient) intent.id = "";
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
  return { mutate: () => void mutate(), pending: state.pending, error: state.error, reset };
}
