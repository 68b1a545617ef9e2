import { num, plural } from "../format";
import { Finding } from "../health/verdict";
import { useQueues } from "../listing";
import { href } from "../route";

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
