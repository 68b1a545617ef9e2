// Lists of workflows, batches and schedules. The API cannot search them, so a search reads their pages.

import { useState } from "preact/hooks";
import { get, type Result } from "./api";
import { useGet, usePoll } from "./query";

type ListRoute = "workflows" | "batches" | "schedules";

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

/** Follows the first page live. The other pages are polled, and only if they are needed. */
export function useListing<R extends ListRoute, Item>(route: R, itemsOf: (page: Result<"get", R>) => Item[], options: Options<Item>) {
  const { match, reversed, filter } = options;
  const [limit, setLimit] = useState(pageSize);
  const first = useGet(route as ListRoute, { limit: pageSize, ...filter });
  const needsAll = Boolean(first.data?.next_cursor) && (match !== undefined || reversed || limit > pageSize);
  const readAll = async (signal: AbortSignal) => {
    const items: Item[] = [];
    let cursor = "";
    for (let pages = 0; pages === 0 || (cursor && pages < maxPages); pages++) {
      const page = await get(route as ListRoute, { limit: 1000, cursor, ...filter }, signal);
      items.push(...itemsOf(page as Result<"get", R>));
      cursor = page.next_cursor;
    }
    return { items, next_cursor: cursor };
  };
  const all = usePoll(needsAll ? ["listing", route, filter] : null, readAll, { every: 10_000, keep: 60_000 });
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
