import { go, href, type Route, useRoute } from "../route";
import { useStore } from "../store";
import { utc } from "../time";
import { Tabs } from "../ui/tabs";
import { type Range, rangeChoices, rangeOf, spanParameter } from "./range";

/** Returns the range that the URL selects. */
export function useRange(): Range {
  useStore(utc);
  return rangeOf(useRoute().query.get("span"), Date.now() / 1000);
}

/** Returns the current URL with some parameters replaced. */
export const withQuery = (route: Route, query: Record<string, string>) =>
  href(route.path, { ...Object.fromEntries(route.query), ...query });

export function RangeTabs({ range }: { range: Range }) {
  const route = useRoute();
  return (
    <Tabs label="Time range" of={rangeChoices} at={range.id} choose={(id) => go(withQuery(route, { span: spanParameter(id) }), true)} />
  );
}
