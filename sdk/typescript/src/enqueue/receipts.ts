// A receipt is plain data, which can be copied, compared and serialized. What else it knows is in properties that are not enumerable.
import { kindsOf, type Named } from "../aliases.js";
import { type Receipt, RowlockError } from "../errors.js";
import type { State } from "../info.js";
import { idOf, type TaskKey, type TaskRef } from "../task-ref.js";
import type { StandardSchema } from "../values/schema.js";

/** A receipt that knows its client. `state` is not enumerable, so the receipt is copied and serialized as plain data. */
export interface TaskReceipt<Result = unknown> extends Receipt<Result> {
  /** Returns the task's current state without waiting for it to finish, or throws `not_found`. */
  state(options?: { signal?: AbortSignal }): Promise<State>;
}

/** What the holder of a receipt expects of its task. */
export interface Expectation {
  /** The kind that was asked for, if the task may have another: a unique key can belong to a task of any kind. */
  named: Named | undefined;
  /** The schema that restores the types in its result. */
  schema: StandardSchema | undefined;
}

const EXPECTATION = Symbol("expectation");

/** Records an expectation in a receipt. */
export function expect(receipt: Receipt, expectation: Expectation): void {
  if (!expectation.named && !expectation.schema) return;
  Object.defineProperty(receipt, EXPECTATION, { value: expectation });
}

/** Gives a receipt its method `state`. */
export function withState<Result>(receipt: Receipt<Result>, state: TaskReceipt["state"]): TaskReceipt<Result> {
  Object.defineProperty(receipt, "state", { value: state, writable: true, configurable: true });
  return receipt as TaskReceipt<Result>;
}

/** Throws `conflict` if a reference is a receipt that was made for another kind than that of its task. */
export function checkKind(ref: TaskRef | TaskKey, kind: string): void {
  const expectation = expectationOf(ref);
  if (!expectation || allows(expectation, kind)) return;

  const receipt = ref as Receipt;
  const id = idOf(receipt);
  const problem = `task ${id} is of kind "${kind}", not "${expectation.named?.kind}"`;
  const remedy = receipt.existing ? "give each kind its own unique keys" : "pass the definition of that kind";
  throw new RowlockError("conflict", `${problem}: ${remedy}, or ask for the result by ID`, { existingId: id });
}

/** Returns the result schema of a reference, if it is a receipt that has one for a task of this kind. */
export function resultSchemaOf(ref: TaskRef | TaskKey, kind: string): StandardSchema | undefined {
  const expectation = expectationOf(ref);
  return expectation && allows(expectation, kind) ? expectation.schema : undefined;
}

function expectationOf(ref: TaskRef | TaskKey): Expectation | undefined {
  return typeof ref === "string" ? undefined : Reflect.get(ref, EXPECTATION);
}

function allows({ named }: Expectation, kind: string): boolean {
  return !named || kindsOf(named).includes(kind);
}
