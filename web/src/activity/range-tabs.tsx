import { useRoute } from "../route";
import { useStore } from "../store";
import { utc } from "../time";
import { setParams } from "../ui/listing";
import { Tabs } from "../ui/tabs";
import { type Range, rangeChoices, rangeOf, spanParameter } from "./range";

/** Returns the range that the URL selects. */
export function useRange(): Range {
  useStore(utc);
  return rangeOf(useRoute().query.get("span"), Date.now() / 1000);
}

export function RangeTabs({ range }: { range: Range }) {
  const route = useRoute();
  return <Tabs label="Time range" of={rangeChoices} at={range.id} choose={(id) => setParams(route, { span: spanParameter(id) })} />;
}
