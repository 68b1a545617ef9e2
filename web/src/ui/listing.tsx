// The search field and the footer of a list.

import { useEffect, useRef, useState } from "preact/hooks";
import { count } from "../format";
import { trim } from "../name";
import { go, href, type Route } from "../route";
import { Button, Tag, When } from "./basics";

/** Changes parameters of the current URL without adding a history entry. */
export const setParams = (route: Route, changes: Record<string, string>) =>
  go(href(route.path, { ...Object.fromEntries(route.query), ...changes }), true);

/** A search field whose text is a URL parameter. The URL follows after a pause, because browsers limit how often it may change. */
export function SearchField({ route, label, param = "q" }: { route: Route; label: string; param?: string }) {
  const value = route.query.get(param) ?? "";
  const [text, setText] = useState(value);
  const latest = useRef({ route, sent: value }).current;
  latest.route = route;
  useEffect(() => {
    if (value !== latest.sent) setText(value);
    latest.sent = value;
  }, [value]);
  useEffect(() => {
    if (trim(text) === value) return;
    const timer = setTimeout(() => {
      latest.sent = trim(text);
      setParams(latest.route, { [param]: latest.sent });
    }, 200);
    return () => clearTimeout(timer);
  }, [text, value]);
  return (
    <input
      class="find-in"
      type="search"
      aria-label={label}
      placeholder={label}
      autocomplete="off"
      spellcheck={false}
      value={text}
      onInput={(e) => setText(e.currentTarget.value)}
    />
  );
}

/** Says that a list has stopped updating, and how old it is. */
export const AsOf = ({ at }: { at: string | undefined }) =>
  at ? (
    <Tag tone="warn">
      Updated <When at={at} />
    </Tag>
  ) : null;

export function ListFooter({ showMore, cutAt }: { showMore?: () => void; cutAt?: number }) {
  if (!showMore && !cutAt) return null;
  return (
    <div class="after">
      {showMore ? <Button onClick={showMore}>Show more</Button> : <span class="faint">Only the first {count(cutAt)} were read.</span>}
    </div>
  );
}
