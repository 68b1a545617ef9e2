import { inspect } from "node:util";

/**
 * The machine-readable cause of an error. A code also matches the one in brackets: `RowlockError.is(error, "state")` is true for `"draining"`.
 *
 * | code | meaning |
 * |---|---|
 * | `invalid` | the request is invalid, so a retry cannot succeed |
 * | `not_found` | the task, queue or other resource does not exist |
 * | `conflict` | a unique key is taken; `existingId` is the task that has it |
 * | `state` | the task's or the queue's state doesn't allow the change, or the servers need an upgrade (`reason` is `feature_level`) |
 * | `stale_lease` (`state`) | the lease of a task is no longer held |
 * | `draining` (`state`) | the queue takes no new tasks |
 * | `batch_closed` (`state`) | the batch takes no more tasks |
 * | `signal_too_late` (`state`) | the task no longer waits for the signal |
 * | `changed_meanwhile` (`state`) | a conditional write was refused, because the object no longer has the given `etag` |
 * | `overloaded` | the servers are overloaded, or the rate of a quota or token allowed no retry in time (`reason` is `rate_limited`) |
 * | `no_space` | the servers take no new tasks because their disks are full |
 * | `no_memory` | the servers refuse new tasks because the backlog fills their memory; see `retryAfter` |
 * | `queue_full` | the queue has reached its limit of tasks or bytes, or a quota is full (`reason` is `quota_exceeded`) |
 * | `mailbox_full` | the task has reached its limit of unreceived messages |
 * | `position_lost` | the events after a position are no longer kept |
 * | `denied` | the credentials are missing or don't allow the call |
 * | `unavailable` | no server was available in time |
 * | `unknown_outcome` | the response was lost, so the call may or may not have been applied |
 * | `task_failed` | the task ended without a result: cancelled, or a dead letter |
 * | `aborted` | the caller's `signal` ended the call before it was sent |
 * | `closed` | the client was closed |
 * | `internal` | a server error; see its log |
 */
export type ErrorCode =
  | "invalid"
  | "not_found"
  | "conflict"
  | "state"
  | "stale_lease"
  | "draining"
  | "batch_closed"
  | "signal_too_late"
  | "changed_meanwhile"
  | "overloaded"
  | "no_space"
  | "no_memory"
  | "queue_full"
  | "mailbox_full"
  | "position_lost"
  | "denied"
  | "unavailable"
  | "unknown_outcome"
  | "task_failed"
  | "aborted"
  | "closed"
  | "internal";

/** Optional fields of an error. */
export interface ErrorDetails {
  /** The server's machine-readable cause, such as `stale_token`; see docs/api/errors.md. */
  reason?: string | undefined;
  /** The task that has the unique key, for `conflict`. */
  existingId?: string | undefined;
  /** The delay in milliseconds that the server suggests before a retry. */
  retryAfter?: number | undefined;
  /** The class name of the handler's error, for `task_failed`. It requires the worker option `recordErrorTypes`. */
  errorType?: string | undefined;
  cause?: unknown;
}

/** The codes that `RowlockError.is` accepts for a code. */
type Matching<Code extends ErrorCode> = Code extends "state"
  ? Code | "stale_lease" | "draining" | "batch_closed" | "signal_too_late" | "changed_meanwhile"
  : Code;

const brand = Symbol.for("rowlock.error");

/** The base class of this package's errors. */
export class RowlockError extends Error {
  static {
    Object.defineProperty(RowlockError.prototype, brand, { value: true });
    Object.defineProperty(RowlockError.prototype, "name", { value: "RowlockError" });
  }
  readonly code: ErrorCode;
  declare readonly reason?: string;
  declare readonly existingId?: string;
  declare readonly retryAfter?: number;
  declare readonly errorType?: string;

  constructor(
    code: ErrorCode,
    message: string,
    { reason, existingId, retryAfter, errorType, cause }: ErrorDetails = {},
  ) {
    super(message, cause === undefined ? undefined : { cause });
    this.code = code;
    // Unset fields stay out of the printed error.
    if (reason !== undefined) this.reason = reason;
    if (existingId !== undefined) this.existingId = existingId;
    if (retryAfter !== undefined) this.retryAfter = retryAfter;
    if (errorType !== undefined) this.errorType = errorType;
  }

  /**
   * Reports whether a thrown value is an error of this package, with the given code if there is one. Unlike `instanceof`, it also
   * recognizes errors from another copy of the package.
   */
  static is(error: unknown): error is RowlockError;
  static is<Code extends ErrorCode>(
    error: unknown,
    code: Code | undefined,
  ): error is RowlockError & { readonly code: Matching<Code> };
  static is(error: unknown, code?: ErrorCode): boolean {
    if (typeof error !== "object" || error === null || !(brand in error)) return false;
    const own = (error as unknown as RowlockError).code;
    return code === undefined || own === code || (code === "state" && STATE_CODES.has(own));
  }
}

/** The result of enqueueing one task. */
export interface Receipt<Result = unknown> {
  /** The task's ID. */
  id: string;
  /** The unique key was taken, and `id` is the task that has it. */
  existing: boolean;
  /** Why enqueueing failed, in the receipts of a `PartialError`. */
  error?: RowlockError;
  /** Only for the compiler: the handler's result type. */
  readonly result?: Result;
}

/** Some tasks of `enqueueMany` failed, and the others are enqueued. The code and details are those of the first failure. */
export class PartialError extends RowlockError {
  static {
    Object.defineProperty(PartialError.prototype, "name", { value: "PartialError" });
  }
  /** One for each task, in order. */
  readonly receipts: Receipt[];

  constructor(receipts: Receipt[], refused: number, first: RowlockError) {
    const message =
      receipts.length === 1 ? first.message : `${refused} of ${receipts.length} refused, the first: ${first.message}`;
    super(first.code, message, {
      reason: first.reason,
      existingId: first.existingId,
      retryAfter: first.retryAfter,
      cause: first,
    });
    this.receipts = receipts;
  }
}

const STATE_CODES = new Set<ErrorCode>([
  "stale_lease",
  "draining",
  "batch_closed",
  "signal_too_late",
  "changed_meanwhile",
]);

/** An error response of the API. */
export interface ApiError {
  /** The gRPC status code. */
  code?: number;
  status?: string;
  message?: string;
  reason?: string;
  details?: Record<string, string>;
}

const REASONS: Record<string, ErrorCode> = {
  stale_token: "stale_lease",
  draining: "draining",
  batch_closed: "batch_closed",
  signal_too_late: "signal_too_late",
  changed_meanwhile: "changed_meanwhile",
  no_space: "no_space",
  no_memory: "no_memory",
  queue_full: "queue_full",
  quota_exceeded: "queue_full",
  mailbox_full: "mailbox_full",
  position_lost: "position_lost",
};

/** The gRPC status codes of errors. */
export const Grpc = {
  CANCELLED: 1,
  INVALID_ARGUMENT: 3,
  DEADLINE_EXCEEDED: 4,
  NOT_FOUND: 5,
  ALREADY_EXISTS: 6,
  PERMISSION_DENIED: 7,
  RESOURCE_EXHAUSTED: 8,
  FAILED_PRECONDITION: 9,
  ABORTED: 10,
  OUT_OF_RANGE: 11,
  UNIMPLEMENTED: 12,
  INTERNAL: 13,
  UNAVAILABLE: 14,
  UNAUTHENTICATED: 16,
} as const;

/** The code of an error whose reason is not in `REASONS`. Any other status is `internal`. */
const CODES: Record<number, ErrorCode> = {
  [Grpc.CANCELLED]: "unavailable",
  [Grpc.INVALID_ARGUMENT]: "invalid",
  [Grpc.DEADLINE_EXCEEDED]: "unavailable",
  [Grpc.NOT_FOUND]: "not_found",
  [Grpc.ALREADY_EXISTS]: "conflict",
  [Grpc.PERMISSION_DENIED]: "denied",
  [Grpc.RESOURCE_EXHAUSTED]: "overloaded",
  [Grpc.FAILED_PRECONDITION]: "state",
  [Grpc.ABORTED]: "unavailable",
  [Grpc.OUT_OF_RANGE]: "invalid",
  [Grpc.UNIMPLEMENTED]: "invalid",
  [Grpc.UNAVAILABLE]: "unavailable",
  [Grpc.UNAUTHENTICATED]: "denied",
};

/** Reports whether a JSON object is a server's error. Proxies have JSON errors too, with fields of the same names. */
export function isApiError({ code = 0, status }: ApiError): boolean {
  const isGrpcError = Number.isInteger(code) && code >= Grpc.CANCELLED && code <= Grpc.UNAUTHENTICATED;
  return isGrpcError && typeof status === "string";
}

/** The URL of the guide to large values. Size errors end with it. `make version` keeps it current. */
export const LARGE_VALUES = "https://github.com/rowlock/rowlock/blob/v0.13.0/docs/guides/large-values.md";

/** Converts a server's error, of a whole request or of one task. */
export function errorOf(e: ApiError, extra: ErrorDetails = {}): RowlockError {
  // An aborted request is retried, whatever its reason.
  const byReason = e.code === Grpc.ABORTED ? undefined : REASONS[e.reason ?? ""];
  const code = byReason ?? CODES[e.code ?? Grpc.INTERNAL] ?? "internal";
  return new RowlockError(code, e.message || e.status || "the server gave no reason", {
    reason: e.reason || undefined,
    existingId: code === "conflict" ? (extra.existingId ?? e.details?.task_id) : undefined,
    retryAfter: extra.retryAfter,
  });
}

/** Reports whether a request was refused because the cluster lacks memory, space or time. */
export function isOverload(e: RowlockError): boolean {
  return ["no_memory", "no_space", "overloaded"].includes(e.code) && e.reason !== "journal_full";
}

/** Reports whether a call failed because no server could serve it in time, so that it may succeed later. */
export function isOutage(error: unknown): boolean {
  if (!RowlockError.is(error)) return false;
  return error.code === "unavailable" || error.code === "unknown_outcome" || error.code === "overloaded";
}

/** Reports whether a value is an error. Under Jest, those of Node.js itself belong to another realm and fail `instanceof`. */
export function isError(value: unknown): value is Error {
  return Error.isError(value) || value instanceof Error;
}

/** Returns the text of any thrown value. */
export function messageOf(error: unknown): string {
  if (isError(error)) return error.message || error.name;
  if (typeof error === "string") return error;
  try {
    return JSON.stringify(error) ?? String(error);
  } catch {
    // It refers to itself or has a bigint. Nested objects are omitted, because those of HTTP libraries contain credentials.
    return inspect(error, { depth: 0, breakLength: Number.POSITIVE_INFINITY, customInspect: false });
  }
}
