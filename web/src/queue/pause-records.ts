// The audit records that say who paused a queue, and why.

import { get } from "../api";
import { targetNames } from "../audit-target";
import type { AuditRecord } from "../schema";

const maxPages = 5;
const maxRecords = 5;
const endsPause = ["resume queue", "drain queue", "delete queue"];

/** Returns the newest records of a queue's current pause, newest first. There are several if the queue was paused again. */
export async function pauseRecords(queue: string, signal?: AbortSignal): Promise<AuditRecord[]> {
  const found: AuditRecord[] = [];
  let before = "";
  for (let pages = 0; pages < maxPages && before !== "0"; pages++) {
    // The server matches substrings, so it also returns the records of queues with longer names.
    const page = await get("audit", { action: " queue", target: queue, before, limit: 200 }, signal);
    for (const record of page.records.filter((r) => targetNames(r.target).join() === queue && !r.error)) {
      if (endsPause.includes(record.action) || found.length === maxRecords) return found;
      if (record.action === "pause queue") found.push(record);
    }
    before = page.next;
  }
  return found;
}
