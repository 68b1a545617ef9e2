import { Layers } from "lucide";
import { useGet } from "./query";
import { Empty, Pending } from "./ui/basics";

/** Shown when the leader runs an earlier version, which requires a scoped token to name a queue. */
export function ChooseQueue({ to }: { to: (queue: string) => string }) {
  const { data, error } = useGet("queues", { limit: 1000 }, { every: 10_000 });
  if (!data) return <Pending error={error} rows={3} />;
  return (
    <Empty icon={Layers} title="Choose a queue">
      <p>{data.queues.length ? "Your token can read these queues:" : "None of the queues that your token can read exists yet."}</p>
      {data.queues.map((q) => (
        <a key={q.name} href={to(q.name)}>
          {q.name}
        </a>
      ))}
    </Empty>
  );
}
