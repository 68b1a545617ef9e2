// Sends signals, messages and the results of steps to tasks.
import { randomUUID } from "node:crypto";
import type { ApiClient } from "../api-client.js";
import type { CallOptions } from "../call.js";
import { entrySubject } from "../codec.js";
import { encodeTask } from "../enqueue/encode.js";
import { withLease } from "../enqueue/follow-ups.js";
import { RowlockError } from "../errors.js";
import type { NewTask } from "../task.js";
import type { TaskRef } from "../task-ref.js";
import { CALL_OPTIONS, callOptions, optionCheck } from "../unknown-options.js";
import { snapshot } from "../values/policy.js";
import { encodeRecorded } from "../values/recorded.js";
import { checkSize } from "../values/size.js";

/** A task, a task's unique key, or a new task with a unique key. The new task is enqueued only if no task has the key. */
export type Recipient = TaskRef | { queue?: string | undefined; unique: string } | NewTask;

/** How to send a message. */
export interface SendOptions extends CallOptions {
  /** The task ignores the message if one of its last 1,000 had this ID. Default: a random ID. */
  messageId?: string | undefined;
}

/** The result of sending a message. */
export interface SendReceipt {
  /** The task's ID. */
  id: string;
  /** The task already had a message with this ID. */
  duplicate: boolean;
  /** The call enqueued the task. */
  started: boolean;
}

interface Response {
  task_id: string;
  duplicate?: boolean;
  queued?: boolean;
  started?: boolean;
}

const checkSend = optionCheck<SendOptions>("send", { ...CALL_OPTIONS, messageId: true }, { id: "use messageId" });

/** `target` has the request's fields that identify the task. */
export async function sendSignal(
  client: ApiClient,
  target: object,
  name: string,
  value: unknown,
  options: CallOptions,
): Promise<{ id: string; duplicate: boolean; queued?: true }> {
  const body = { ...target, name, payload: await encode(client, name, value) };
  const { task_id: id, duplicate, queued } = await client.change<Response>("POST", "/tasks:signal", body, options);
  return { id, duplicate: duplicate === true, ...(queued && { queued }) };
}

/** `to` has the request's fields that identify the task, or the task to start. */
export async function sendMessage(
  client: ApiClient,
  to: { start?: NewTask },
  name: string,
  value: unknown,
  options: SendOptions,
): Promise<SendReceipt> {
  checkSend(options);
  const [target, payload] = await Promise.all([
    to.start ? starting(client, to.start, options) : to,
    encode(client, name, value),
  ]);
  const body = { ...target, name, payload, message_id: options.messageId || randomUUID() };
  const {
    task_id: id,
    duplicate,
    started,
  } = await client.change<Response>("POST", "/tasks:signal", body, callOptions(options));
  return { id, duplicate: duplicate === true, started: started === true };
}

async function starting(client: ApiClient, task: NewTask, call: CallOptions): Promise<object> {
  const start = await encodeTask(client.encoding, task, call);
  if (start.unique_key) return { queue: start.queue, unique_key: start.unique_key, start: withLease(start) };
  throw new RowlockError("invalid", "a task that a message starts needs a key, as in type.of(payload, { unique })");
}

/** Encodes a step's result as a worker would record it. */
export function encodeStepResult(client: ApiClient, name: string, result: unknown): Promise<string> {
  const what = `the result of step ${JSON.stringify(name)}`;
  return seal(client, entrySubject("step", name), encodeRecorded(result, what, client.encoding), what);
}

async function encode(client: ApiClient, name: string, payload: unknown): Promise<string> {
  const what = `the payload of signal ${JSON.stringify(name)}`;
  return seal(client, entrySubject("signal", name), snapshot(client.encoding, payload, what, "signal").bytes, what);
}

async function seal({ codec }: ApiClient, subject: string, plain: Uint8Array, what: string): Promise<string> {
  const bytes = plain.length > 0 ? await codec.encode(subject, plain) : plain;
  checkSize(bytes, what);
  return Buffer.from(bytes).toString("base64");
}
