// The errors with which the test client refuses a request, as the servers would.
import { errorOf, Grpc, type RowlockError } from "../errors.js";
import type { Stored } from "./records.js";

/** The gRPC statuses of the codes that can concern one task of a list. Any other is a failed precondition. */
const STATUSES: Record<string, number> = {
  invalid: Grpc.INVALID_ARGUMENT,
  not_found: Grpc.NOT_FOUND,
  conflict: Grpc.ALREADY_EXISTS,
};

export function invalid(message: string): RowlockError {
  return errorOf({ code: Grpc.INVALID_ARGUMENT, message, reason: "invalid" });
}

export function notFound(message: string, reason = "not_found"): RowlockError {
  return errorOf({ code: Grpc.NOT_FOUND, message, reason });
}

export function conflict(message: string, reason: string): RowlockError {
  return errorOf({ code: Grpc.ALREADY_EXISTS, message, reason });
}

/** Returns the error for a request that the state of its object does not allow. */
export function notAllowed(message: string, reason: string): RowlockError {
  return errorOf({ code: Grpc.FAILED_PRECONDITION, message, reason });
}

export function wrongState(task: Stored): RowlockError {
  return notAllowed(`task ${task.id} is ${task.state}`, "wrong_state");
}

export function keyTaken(holder: Stored): RowlockError {
  const message = `task ${holder.id} has the unique key ${holder.unique_key}`;
  return errorOf({ code: Grpc.ALREADY_EXISTS, message, reason: "unique_taken" }, { existingId: holder.id });
}

/** Converts an error to the status of one task in a response. */
export function statusOf({ code, message, reason }: RowlockError): object {
  return { code: STATUSES[code] ?? Grpc.FAILED_PRECONDITION, message, reason };
}
