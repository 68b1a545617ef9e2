// What a client remembers about its receipts, so that it can check and decode the results of their tasks.

import type { Receipt } from "./errors.js";
import { RowlockError } from "./errors.js";
import { rawResults, type State, type TaskInfo } from "./info.js";
import { idOf, type TaskRef } from "./task-ref.js";
import { decodeResult, type StandardSchema } from "./values/schema.js";

/** A receipt that knows its client. `state` is not enumerable, so the receipt is copied and serialized as plain data. */
export interface TaskReceipt<Result = unknown> extends Receipt<Result> {
  /** Returns the task's current state without waiting for it to finish, or throws `not_found`. */
  state(options?: { signal?: AbortSignal }): Promise<State>;
}

/** The result schemas of the types that were enqueued. Receipts stay plain data. */
export const resultSchemas = new WeakMap<Receipt, StandardSchema>();
/** The kinds that were enqueued, for the receipts that name an existing task. */
export const wantedKinds = new WeakMap<Receipt, string>();

/** Returns the kind that was enqueued, if a unique key gave its receipt a task of another kind. */
function otherKind(ref: TaskRef, kind: string): string | undefined {
  const wanted = typeof ref === "string" ? undefined : wantedKinds.get(ref);
  return wanted === kind ? undefined : wanted;
}

/** Throws `conflict` if a receipt was made for another kind than that of its task. */
export function checkKind(ref: TaskRef, kind: string): void {
  const wanted = otherKind(ref, kind);
  if (wanted === undefined) return;
  const remedy = (ref as Receipt).existing ? "give each kind its own unique keys" : "pass the definition of that kind";
  const advice = `${remedy}, or ask for the result by ID`;
  throw new RowlockError("conflict", `task ${idOf(ref)} is of kind "${kind}", not "${wanted}": ${advice}`, {
    existingId: idOf(ref),
  });
}

/** Restores the dates, bigints and bytes in a task's result, if the reference is a receipt whose type has a result schema. */
export async function withTypedResult<Result>(ref: TaskRef<Result>, t: TaskInfo): Promise<TaskInfo<Result>> {
  const schema = typeof ref === "string" ? undefined : resultSchemas.get(ref);
  const raw = rawResults.get(t);
  if (schema && raw && !otherKind(ref, t.kind)) t.result = await decodeResult(schema, raw);
  return t as TaskInfo<Result>;
}
