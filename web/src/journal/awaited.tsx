import { showTasks } from "../filter";
import { plural } from "../format";

/** The signals that a task waits for. Each is a link to all tasks that wait for it. */
export function AwaitedSignals({ names, most }: { names: string[]; most: number }) {
  return (
    <>
      {names.slice(0, most).map((signal, i) => (
        <span key={signal}>
          {i > 0 && ", "}
          <a class="signal" href={showTasks({ signal })} title="Show all tasks that wait for this signal">
            {signal}
          </a>
        </span>
      ))}
      {names.length > most && ` and ${plural(names.length - most, "other")}`}
    </>
  );
}
