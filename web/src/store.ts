// Values that live outside components and re-render those that use them.

import { useLayoutEffect, useReducer } from "preact/hooks";

export class Store<T> {
  private readonly listeners = new Set<() => void>();

  constructor(private current: T) {}

  get value(): T {
    return this.current;
  }

  set(value: T) {
    if (Object.is(value, this.current)) return;
    this.current = value;
    for (const listener of [...this.listeners]) listener();
  }

  /** Calls the listener after each change, until the returned function is called. */
  subscribe(listener: () => void): () => void {
    this.listeners.add(listener);
    return () => void this.listeners.delete(listener);
  }
}

export function useStore<T>(store: Store<T>): T {
  const [, render] = useReducer((n: number) => n + 1, 0);
  const rendered = store.value;
  useLayoutEffect(() => {
    if (!Object.is(store.value, rendered)) render(0);
    return store.subscribe(() => render(0));
  }, [store]);
  return rendered;
}
