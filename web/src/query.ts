// Server data, cached by TanStack Query. The live stream updates it; requests that the stream does not deliver are polled.

import { hashKey, type Query, QueryClient, useQuery } from "@tanstack/preact-query";
import { useLayoutEffect, useRef } from "preact/hooks";
import { type ApiRoute, buildRequest, type Params, type Result } from "./api";
import { type ApiRequest, Failure, send, toFailure } from "./http";
import { session } from "./session";
import { Store } from "./store";
import { LiveStream } from "./stream";

// Polling is the retry policy. The server may be reachable while the browser considers itself offline.
const client = new QueryClient({ defaultOptions: { queries: { retry: false, networkMode: "always", refetchOnReconnect: true } } });
client.mount();
const cache = client.getQueryCache();

/** When the stream last confirmed a query's data, and how long its last two requests took, in milliseconds. */
const confirmedAt = new WeakMap<Query, number>();
const latency = new WeakMap<Query, [last: number, previous: number]>();

const stream = new LiveStream({
  requests: () => new Map(cache.findAll({ queryKey: ["live"], type: "active" }).map((q) => [q.queryHash, q.queryKey[1] as ApiRequest])),
  receive(key, result) {
    const query = cache.get(key);
    void query?.cancel({ revert: true }); // a request in flight may return older data
    if (result instanceof Failure) query?.setState({ status: "error", error: result, errorUpdatedAt: Date.now() });
    else query?.setData(result, { manual: true });
  },
  confirm(keys) {
    for (const query of keys.map((key) => cache.get(key))) if (query?.state.status === "success") confirmedAt.set(query, Date.now());
  },
  lose(keys) {
    if (!document.hidden) void client.refetchQueries({ type: "active", predicate: (q) => keys.includes(q.queryHash) });
  },
});

/** Why the page's data cannot be refreshed. */
export interface Outage {
  failure: Failure;
  /** When the oldest data on the page was last known to be current, in seconds since 1970. It is undefined if the page has no data. */
  dataAt: number | undefined;
}

export const outage = new Store<Outage | undefined>(undefined);

/** When a query's data was last known to be current, in milliseconds. */
const currentAt = (query: Query) => Math.max(query.state.dataUpdatedAt, confirmedAt.get(query) ?? 0);

/** The same time for data that may outlive its query, and the copies that components are showing. */
const keptAt = new WeakMap<object, number>();
const held = new Set<{ data: object }>();

/** Records the age of a query's data before the query moves on. Data that extends older data gets the age of the older. */
export function keepAge<T extends object>(data: T, older: object = data): T {
  const queries = cache.getAll().filter((q) => q.state.data === older);
  keptAt.set(data, Math.max(keptAt.get(older) ?? 0, ...queries.map(currentAt)) || Date.now());
  return data;
}

/**
 * Declares that a component shows its own copy of data instead of a query's latest, so that an outage reports the copy's age. It returns
 * when the copy was last known to be current.
 */
export function useHeld(data: object | undefined): string | undefined {
  useLayoutEffect(() => {
    if (!data) return;
    const copy = { data: keepAge(data) };
    held.add(copy);
    updateOutage();
    return () => {
      held.delete(copy);
      updateOutage();
    };
  }, [data]);
  return data && new Date(keptAt.get(keepAge(data)) ?? 0).toISOString();
}

function findOutage(): Outage | undefined {
  const failures = cache.findAll({ type: "active" }).flatMap(({ state: { error, data } }) => {
    return error instanceof Failure && error.transient && data !== undefined ? [error] : [];
  });
  const failure = failures.find((f) => f.unreachable) ?? failures[0];
  if (!failure) return undefined;
  // Paused queries and those that are rarely polled have not failed, but their data is the oldest.
  const shown = cache.getAll().filter((q) => q.state.data !== undefined && q.observers.some((o) => !o.options.meta?.frame));
  const times = [...shown.map(currentAt), ...[...held].map(({ data }) => keptAt.get(data) ?? Date.now())];
  return { failure, dataAt: times.length > 0 ? Math.min(...times) / 1000 : undefined };
}

function updateOutage() {
  const found = findOutage();
  if (found?.failure.message !== outage.value?.failure.message || found?.dataAt !== outage.value?.dataAt) outage.set(found);
}

cache.subscribe(({ type }) => {
  if (type === "observerResultsUpdated") return;
  if (type !== "updated") stream.update();
  if (type === "observerOptionsUpdated") return; // happens on every render
  updateOutage();
});

// One user's data must not be shown to the next.
session.prompt.subscribe(() => {
  client.clear();
  stream.restart();
});

/** Reloads everything on the page, after a change. */
export function refresh(): Promise<void> {
  stream.restart();
  return client.invalidateQueries();
}

export interface Loaded<T> {
  /** The latest data. It is kept during an outage, which the frame reports, and dropped if the server rejects the request. */
  data: T | undefined;
  error: Failure | undefined;
  /** Whether there is neither data nor an error yet. */
  loading: boolean;
}

export interface LoadOptions {
  /** The polling interval in milliseconds. */
  every?: number;
  /** Stops updates once there is data. */
  paused?: boolean;
  /** How long unused data stays cached, in milliseconds. */
  keep?: number;
  /** Marks data of the frame around the pages. It does not count as the page's data during an outage. */
  frame?: boolean;
}

function useCached<T>(queryKey: unknown[] | null, load: (signal: AbortSignal) => Promise<T>, options: LoadOptions): Loaded<T> {
  const { every = 5000, paused = false, keep = 0, frame = false } = options;
  const hash = queryKey && hashKey(queryKey);
  const result = useQuery<T, Failure>(
    {
      queryKey: queryKey ?? [],
      enabled: (query) => queryKey !== null && (!paused || query.state.data === undefined),
      gcTime: keep,
      meta: { frame },
      async queryFn({ signal }) {
        const start = performance.now();
        const data = await load(signal).catch((e) => Promise.reject(toFailure(e)));
        const query = cache.get(hash ?? "");
        if (query) latency.set(query, [performance.now() - start, latency.get(query)?.[0] ?? 0]);
        return data;
      },
      refetchInterval({ queryHash, state }) {
        if (stream.delivers(queryHash)) return false;
        if (state.error) return state.error.transient ? 2000 : 30_000;
        const query = cache.get(queryHash);
        const cost = Math.min(...((query && latency.get(query)) ?? [0])); // one slow request has probably waited for an election
        return Math.max(every, Math.min(5 * cost, 10_000)); // expensive requests are made less often
      },
    },
    client,
  );
  // TanStack Query clears the error of a query without data during each retry, which would make the page flicker.
  const last = useRef<{ hash: string | null; error?: Failure }>({ hash });
  if (last.current.hash !== hash || !result.isPending) last.current = { hash, error: result.error ?? undefined };
  const { error } = last.current;
  const data = error && !error.transient ? undefined : result.data;
  return { data, error, loading: queryKey !== null && data === undefined && !error };
}

/** Follows a request through the live stream. */
function useRequest<T>(request: ApiRequest | null, { timeout = 30_000, ...options }: RequestOptions): Loaded<T> {
  const load = (signal: AbortSignal) => {
    const limited = new AbortController();
    const timer = setTimeout(() => limited.abort(new DOMException("", "TimeoutError")), timeout);
    signal.addEventListener("abort", () => limited.abort());
    return send(request as ApiRequest, limited.signal).finally(() => clearTimeout(timer)) as Promise<T>;
  };
  return useCached(request && ["live", request], load, options);
}

interface RequestOptions extends LoadOptions {
  /** How long a request may take, in milliseconds. */
  timeout?: number;
}

/** Follows a GET route. With null parameters nothing is loaded. */
export function useGet<R extends ApiRoute<"get">>(route: R, params: Params<"get", R> | null, options: RequestOptions = {}) {
  return useRequest<Result<"get", R>>(params === null ? null : buildRequest("get", route, params), { keep: 60_000, ...options });
}

/** Follows a count of tasks. The server repeats it every second, so within_seconds must be small. */
export function useLiveCount(params: Params<"post", "operations:count"> | null, options: RequestOptions = {}) {
  return useRequest<Result<"post", "operations:count">>(params && buildRequest("post", "operations:count", params), options);
}

/** Polls a function that makes its own requests. The key identifies the data across the whole page; with null nothing is loaded. */
export function usePoll<T>(key: unknown[] | null, load: (signal: AbortSignal) => Promise<T>, options: LoadOptions = {}): Loaded<T> {
  return useCached(key && ["poll", ...key], load, options);
}
