import { Lock, SearchX } from "lucide";
import type { ComponentChildren } from "preact";
import { isScoped } from "../access";
import type { Failure } from "../http";
import { href } from "../route";
import { Empty, Pending } from "./basics";

interface Props {
  error: Failure | undefined;
  /** What the page is about, such as "queue". */
  what: string;
  /** The path of the page that lists them. */
  list: string;
  /** Why it may not exist. */
  children?: ComponentChildren;
}

/** Replaces a page that has no data: it is loading, or its subject is forbidden, missing or invalid. */
export function Unavailable({ error, what, list, children }: Props) {
  if (!error || error.transient) return <Pending error={error} />;
  const titles: Record<number, string> = {
    400: `Invalid ${what} address`,
    403: `You do not have access to this ${what}`,
    404: `This ${what} was not found`,
  };
  return (
    <Empty icon={error.status === 403 ? Lock : SearchX} title={titles[error.status] ?? `Cannot load this ${what}`}>
      <p>{error.status === 404 ? children : error.message}</p>
      {error.status === 404 && isScoped() && <p>Your token is limited to some queues.</p>}
      <a href={href(list)}>All {list}</a>
    </Empty>
  );
}
