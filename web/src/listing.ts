// Lists that the API returns in pages. It cannot search them, so a search reads the pages.

import { useState } from "preact/hooks";
import { get, type Result } from "./api";
import { useGet, usePoll } from "./query";

type ListRoute = "workflows" | "batches" | "schedules" | "operations" | "queues" | "alerts" | "tokens" | "quotas";

const pageSize = 100;
const maxPages = 50;

interface Options<Item> {
  /** Selects the items to show. Without it, all are shown. */
  match?: (item: Item) => boolean;
  /** Shows the API's last item first. */
  reversed?: boolean;
  /** The filter that the server applies to schedules. */
  filter?: { paused: boolean };
}

/** The items of a page are in the field that is named like its route. */
type ItemOf<R extends ListRoute> = Result<"get", R> extends Record<R, (infer Item)[]> ? Item : never;

/** Reads the pages of a list until an item matches. */
export async function findInList<R extends ListRoute>(route: R, match: (item: ItemOf<R>) => boolean) {
  for (let cursor = ""; ;) {
    const page = await get(route as ListRoute, { limit: 1000, cursor });
    const item = (Reflect.get(page, route) as ItemOf<R>[]).find(match);
    cursor = page.next_cursor;
    if (item || !cursor) return item;
  }
}

type ItemsOf<Item> = (page: unknown) => Item[];

/** Polls all pages of a list. `next_cursor` is empty unless the list is too long. */
function usePages<Item>(route: ListRoute, itemsOf: ItemsOf<Item>, needed: boolean, filter?: Options<Item>["filter"]) {
  const readAll = async (signal: AbortSignal) => {
    const items: Item[] = [];
    let cursor = "";
    for (let pages = 0; pages === 0 || (cursor && pages < maxPages); pages++) {
      const page = await get(route, { limit: 1000, cursor, ...filter }, signal);
      items.push(...itemsOf(page));
      cursor = page.next_cursor;
    }
    return { items, next_cursor: cursor };
  };
  return usePoll(needed ? ["listing", route, filter] : null, readAll, { every: 10_000, keep: 60_000 });
}

/** Returns a whole list. One page is followed live. A longer list is polled, and is not `complete` until all its pages have arrived. */
export function useWholeList<R extends ListRoute, Item>(
  route: R,
  itemsOf: (page: Result<"get", R>) => Item[],
  { every = 30_000, needed = true } = {},
) {
  const first = useGet(route as ListRoute, needed ? { limit: 1000 } : null, { every });
  const all = usePages(route as ListRoute, itemsOf as ItemsOf<Item>, Boolean(first.data?.next_cursor));
  const cursor = all.data ? all.data.next_cursor : first.data?.next_cursor;
  return {
    items: all.data?.items ?? (first.data && itemsOf(first.data as Result<"get", R>)),
    complete: cursor === "",
    error: first.error ?? all.error,
  };
}

export const useQueues = (options?: { every?: number; needed?: boolean }) => useWholeList("queues", (page) => page.queues, options);

/** Shows a list a hundred items at a time. It follows the first page live, and polls the others only if they are needed. */
export function useListing<R extends ListRoute, Item>(route: R, itemsOf: (page: Result<"get", R>) => Item[], options: Options<Item>) {
  const { match, reversed, filter } = options;
  const [limit, setLimit] = useState(pageSize);
  const first = useGet(route as ListRoute, { limit: pageSize, ...filter });
  const needsAll = Boolean(first.data?.next_cursor) && (match !== undefined || reversed || limit > pageSize);
  const all = usePages(route as ListRoute, itemsOf as ItemsOf<Item>, needsAll, filter);
  // While a longer list loads, the first page stays. It must not pass for the result of a search.
  const read = needsAll && (all.data || match || reversed) ? all.data?.items : first.data && itemsOf(first.data as Result<"get", R>);
  const found = (reversed ? read?.toReversed() : read)?.filter(match ?? Boolean);
  const hasMore = found && (found.length > limit || (!needsAll && first.data?.next_cursor));
  return {
    items: found?.slice(0, limit),
    error: first.error ?? all.error,
    showMore: hasMore ? () => setLimit(limit + pageSize) : undefined,
    /** The number of items that were read, if there are more. */
    cutAt: needsAll && all.data?.next_cursor ? all.data.items.length : undefined,
  };
}

/** Whether each word of the query occurs in one of the texts. */
export function matchesWords(query: string, ...texts: (string | undefined)[]): boolean {
  const all = texts.join("\n").toLowerCase();
  return query
    .toLowerCase()
    .split(/\s+/)
    .every((word) => all.includes(word));
}
