// A bulk operation on a list must not reach the tasks that arrive in the list while its dialog is open, because the user has not seen them.

import { useState } from "preact/hooks";
import { get, requestID } from "../api";
import { and } from "../filter";
import { quote } from "../format";
import { usePoll } from "../query";
import type { Selection } from "../schema";

/** Narrows a selection to the tasks that were in its states, or else had been enqueued, at a time of the cluster. */
export function withoutArrivals(selection: Selection, time: string): Selection {
  const field = selection.states?.length ? "changed_at" : "enqueued_at";
  return { ...selection, where: and([selection.where ?? "", `${field} <= timestamp(${quote(time)})`]) };
}

const narrowed = /^(?:\((.*?)\n?\) && \()?(?:changed|enqueued)_at <= timestamp\("([^"]*)"\)\)?$/s;

/** Splits a filter that ends in a condition like that of `withoutArrivals` into the rest and its time. A user may have written it too. */
export function splitCutoff(filter: string): { where: string; cutoff?: string } {
  const [, where = "", cutoff = ""] = narrowed.exec(filter) ?? [];
  return Number.isNaN(Date.parse(cutoff)) ? { where: filter } : { where, cutoff };
}

/** Reads the cluster's time once, unless it is not needed. The browser's clock may differ from it. */
export function useOpeningTime(needed: boolean) {
  const [key] = useState(requestID);
  const read = async (signal: AbortSignal) => (await get("status", {}, signal)).state_time ?? "";
  return usePoll(needed ? ["opened", key] : null, read, { paused: true });
}
