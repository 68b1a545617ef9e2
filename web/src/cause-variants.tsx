// A cause covers errors that differ in numbers and names, so its latest message may not describe all of its tasks. In a dead-letter
// queue, it also covers tasks from several queues. A sample of its tasks shows both.

import type { SearchParams } from "./filter";
import { usePoll } from "./query";
import type { DeadLetterGroup, Task } from "./schema";
import { searchPage } from "./task-search";
import "./cause-variants.css";

const sampleSize = 50;

/** Returns the distinct last errors of tasks, except the one that is already shown. It is empty if all are equal. */
function otherMessages(tasks: Task[], shown: string): string[] {
  const messages = new Set(tasks.flatMap((t) => t.errors.slice(-1).map((e) => e.summary ?? e.message)));
  return messages.size > 1 ? [...messages].filter((m) => m !== "" && m !== shown) : [];
}

interface Props {
  of: DeadLetterGroup;
  search: SearchParams;
}

const useSample = (search: SearchParams) =>
  usePoll(["cause", search], (signal) => searchPage({ ...search, limit: sampleSize, omit_payload: true }, signal), {
    every: 60_000,
    keep: 60_000,
  }).data;

/** Names the queues in which a cause's tasks failed, if they are in a dead-letter queue. */
export function CauseOrigins({ search }: Pick<Props, "search">) {
  const sample = useSample(search);
  if (!sample?.tasks.some((t) => t.origin_queue)) return null;
  const queues = [...new Set(sample.tasks.map((t) => t.origin_queue || t.queue))];
  return (
    <>
      {" "}
      ({sample.next_cursor && `the latest ${sample.tasks.length} `}failed in {queues.join(", ")})
    </>
  );
}

/** Shows another message of a cause, if a sample of its tasks has one. */
export function CauseVariants({ of: group, search }: Props) {
  const shown = group.example_summary ?? group.example_error;
  const data = useSample(search);
  const [other, ...more] = otherMessages(data?.tasks ?? [], shown);
  if (!other) return null;
  return (
    <div class="cause-variants" title={[other, ...more].slice(0, 10).join("\n")}>
      {more.length > 0 ? "Also others, such as" : "Also"} <code>{other}</code>
    </div>
  );
}
