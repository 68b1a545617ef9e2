import { count, num, plural } from "../format";
import { Finding } from "../health/verdict";
import { useQueues } from "../listing";
import { href } from "../route";
import type { Queue } from "../schema";

/** A queue's dead letters, for a table. If they go to a dead-letter queue, it links to that queue instead of showing 0. */
export function DeadLetterCount({ of: { name, dead_letter, settings } }: { of: Queue }) {
  const own = num(dead_letter) > 0 && <a href={href("dead-letters", { queue: name })}>{count(dead_letter)}</a>;
  const queue = settings.dead_letter_queue;
  if (!queue) return own || "0";
  return (
    <>
      {own}{" "}
      <a href={href("dead-letters", { queue })} title={`New dead letters go to ${queue}`}>
        {own ? "+ elsewhere" : "Elsewhere"}
      </a>
    </>
  );
}

/** Says where a queue's dead letters go, if it has a dead-letter queue. Its own count does not include them. */
export function DeadLetterQueueFinding({ queue }: { queue: string }) {
  const queues = useQueues({ every: 5000 }).items;
  const name = queues?.find((q) => q.name === queue)?.settings.dead_letter_queue;
  if (!name) return null;
  const total = queues?.find((q) => q.name === name)?.dead_letter; // unknown if the user may not see that queue
  return (
    <Finding bad={num(total) > 0}>
      The dead letters of {queue} go to <a href={href("dead-letters", { queue: name })}>{name}</a>
      {total !== undefined && `, which has ${plural(total, "dead letter")} in all`}.
    </Finding>
  );
}
