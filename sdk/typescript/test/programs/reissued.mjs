// A handler whose first run outlasts its lease. It records what happens in the files of a directory.
import { appendFileSync, existsSync, writeFileSync } from "node:fs";
import { setTimeout as pause } from "node:timers/promises";

export default async function outlast(dir, t) {
  const isOld = !existsSync(`${dir}/runs`);
  if (isOld) writeFileSync(`${dir}/pid`, String(process.pid));
  appendFileSync(`${dir}/runs`, `${t.token}\n`);
  if (!isOld) return "new";
  t.signal.addEventListener("abort", () => writeFileSync(`${dir}/stopped`, t.signal.reason.why));
  while (!existsSync(`${dir}/gate`)) await pause(10);
  return "old";
}
