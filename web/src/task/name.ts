import type { Task } from "../schema";

/** What a task does. The schedule comes first, because different jobs often share a kind. It is empty if the task has neither. */
export const jobOf = (t: Partial<Pick<Task, "schedule" | "kind">>) => [t.schedule, t.kind].filter(Boolean).join(" · ");
