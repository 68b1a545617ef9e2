/**
 * Transforms payloads and results between a client and the servers, for example to encrypt them. The subject, such as
 * `payload:send_email` or `result:000000000001A`, identifies what the data belongs to. The size limits of values apply to the output
 * of `encode`.
 *
 * In a worker, throw `RetryAfter` for a temporary failure: the attempt then fails. After any other error, a task whose result cannot be
 * encoded completes without it, and one whose step value cannot be decoded becomes a dead letter. In a client, reading a value throws
 * the `RetryAfter` with which `decode` has failed.
 */
export interface Codec {
  encode(subject: string, data: Uint8Array): Uint8Array | Promise<Uint8Array>;
  decode(subject: string, data: Uint8Array): Uint8Array | Promise<Uint8Array>;
}

/** Returns the subject of a kind's payloads. */
export function payloadSubject(kind: string): string {
  return `payload:${kind}`;
}

/** Returns the subject of a task's result. */
export function resultSubject(taskId: string): string {
  return `result:${taskId}`;
}

/** Returns the subject of a task's output. */
export function outputSubject(taskId: string): string {
  return `output:${taskId}`;
}

/** The subject of the text of an attempt's error. It has no task ID, because an import can change that. */
export const ERROR_SUBJECT = "error:attempt";

/** Returns the subject of a step's value, a checkpoint or a signal. It has no task ID, because a retry can copy a journal to a new task. */
export function entrySubject(kind: string, name: string): string {
  return `${kind}:${name}`;
}

/** Returns the subject of an entry's value. The sender of a message knows only the mailbox. */
export function valueSubject(entry: { kind: string; name: string; child_id?: string; mailbox?: string }): string {
  if (entry.kind === "child") return resultSubject(entry.child_id ?? "");
  return entrySubject(entry.kind === "message" ? "signal" : entry.kind, entry.mailbox || entry.name);
}

/** Leaves data unchanged. */
export const PLAIN: Codec = { encode: (_, data) => data, decode: (_, data) => data };

/** Like `PLAIN`, for a result that another process encodes with the real codec, so that its size is not known yet. */
export const DEFERRED: Codec = { ...PLAIN };
