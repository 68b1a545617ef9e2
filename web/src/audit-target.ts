// The target of an audit record, such as "task A, task B, task C, and 297 more, from queue mail, ids:AQI".

/** Returns the names in a target, without the changes and packed IDs at its end, which only the server reads. */
export const targetNames = (target: string) => target.replace(/, (changes: |ids:).*/s, "").split(", ");

/** The number of tasks that a target names. */
export function namedTasks(target: string): number {
  const names = targetNames(target);
  const shown = names.filter((name) => name.startsWith("task ")).length;
  return shown && shown + Number(/^and (\d+) more$/.exec(names[shown] ?? "")?.[1] ?? 0);
}
