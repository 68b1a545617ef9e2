// How a batch turned out. Its own state says only whether it has ended.

import { num } from "./format";
import type { Batch } from "./schema";

export function batchOutcome(b: Batch): string {
  if (b.state !== "ended") return b.state;
  if (num(b.dead_letter) > 0 || [b.on_success, b.on_death, b.on_complete].some((callback) => callback?.error)) return "failed";
  if (num(b.completed) === num(b.total) && !b.cancel_requested) return "completed";
  return b.cancel_requested ? "cancelled" : "incomplete";
}
