// The target of an audit record, such as "task A, task B, task C, and 297 more, from queue mail, ids:AQI".

import type { AuditRecord } from "./schema";

/** Returns the names in a target, without the changes and packed IDs at its end, which only the server reads. */
export const targetNames = (target: string) => target.replace(/, (changes: |ids:).*/s, "").split(", ");

/** The number of tasks that a target names. */
export function namedTasks(target: string): number {
  const names = targetNames(target);
  const shown = names.filter((name) => name.startsWith("task ")).length;
  return shown && shown + Number(/^and (\d+) more$/.exec(names[shown] ?? "")?.[1] ?? 0);
}

/** Returns the bulk operation that a change names, if any. */
export function operationIn(change: string): { id: string; changed: number } | undefined {
  const [, id, changed] = /^tasks changed by operation (\w+): (\d+)$/.exec(change) ?? [];
  return id ? { id, changed: Number(changed) } : undefined;
}

/** The number of tasks that an action changed, or 0 if it is unknown. In a record of another resource, `changed` is 1 whatever the effect. */
export function changedTasks({ action, changed, changes }: Pick<AuditRecord, "action" | "changed" | "changes">): number {
  const namesTasks = action.endsWith(" tasks") && action !== "hold tasks";
  if (namesTasks || ["purge queue", "cancel batch", "cancel workflow"].includes(action)) return changed;
  return operationIn(changes.at(-1) ?? "")?.changed ?? 0;
}
