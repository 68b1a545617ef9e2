// Encodes what a handler has returned.
//
// A retry would repeat the handler's work. So a result that cannot be encoded is dropped, and one that violates its schema or the size
// limit is a permanent failure. Only a codec that throws `RetryAfter` causes a retry.
import { types } from "node:util";
import { type Codec, DEFERRED, resultSubject } from "../codec.js";
import { messageOf } from "../errors.js";
import { bytesOf, contentOf, DROPPED, isDropped, type Loss } from "../values/json.js";
import { encodePayload } from "../values/payload.js";
import { type StandardSchema, validate } from "../values/schema.js";
import { checkSize } from "../values/size.js";
import { retryDelayOf } from "./causes.js";
import { disclosedOf } from "./disclosure.js";
import { disclosing, Permanent } from "./errors.js";
import type { Completed } from "./outcome.js";
import type { RunningTask } from "./running.js";
import { logError } from "./surroundings.js";

/** The outcome of a handler that returned nothing. */
export const WITHOUT_RESULT: Completed = { kind: "completed", result: undefined, bytes: new Uint8Array() };

/** Where a result goes. */
interface Destination {
  task: RunningTask;
  codec: Codec;
  schema: StandardSchema | undefined;
}

type Encoding =
  | { status: "encoded"; bytes: Uint8Array; loss: Loss | undefined }
  | { status: "failed"; error: unknown; mayRetry: boolean };

/** Returns the outcome of a handler that returned a result, or throws the error with which the attempt fails. */
export async function completeWith(result: unknown, destination: Destination): Promise<Completed> {
  const { task, codec, schema } = destination;
  if (isDropped(result)) return completeWithMark(destination); // a sandbox has dropped it

  const encoding = await encode(result, destination);
  try {
    if (schema) await validate(schema, result, "the result");
    if (encoding.status === "encoded" && codec !== DEFERRED) checkSize(encoding.bytes, "the result");
  } catch (cause) {
    const refusal = "the handler finished, but its result was refused";
    const error = new Error(`${refusal}: ${messageOf(cause)}`, { cause });
    throw disclosing(new Permanent(error), refusal);
  }
  if (encoding.status === "encoded") return { kind: "completed", result, bytes: encoding.bytes, loss: encoding.loss };

  const { error, mayRetry } = encoding;
  if (mayRetry) throw new Error("the handler finished, but the codec failed on its result", { cause: error });
  logError(task, "the handler finished, but its result is dropped", messageOf(error), disclosedOf(error));
  return completeWithMark(destination);
}

/** Describes how a result has changed in JSON. It returns undefined if a reader gets the same value, at least through the schema. */
export function describeLoss({ result, loss }: Completed, hasSchema: boolean): string | undefined {
  if (!loss || (loss === "types" && hasSchema)) return undefined;

  const arrivesAsBytes = types.isUint8Array(result) && contentOf(result) === result;
  if (arrivesAsBytes) return undefined;
  try {
    const { hints, change } = encodePayload(result, "the result");
    if (change) return change.message;
    if (!hints || hasSchema) return undefined;
    return "the result has dates, bigints or bytes, which lose their types unless the task has a result schema";
  } catch (error) {
    return messageOf(error);
  }
}

async function encode(result: unknown, { task, codec }: Destination): Promise<Encoding> {
  let plain: ReturnType<typeof bytesOf>;
  try {
    plain = bytesOf(result, "the result");
  } catch (error) {
    return { status: "failed", error, mayRetry: false };
  }

  try {
    const bytes = plain.bytes.length > 0 ? await codec.encode(resultSubject(task.id), plain.bytes) : plain.bytes;
    return { status: "encoded", bytes, loss: plain.loss };
  } catch (error) {
    return { status: "failed", error, mayRetry: retryDelayOf(error) !== undefined };
  }
}

/** Completes a task with the mark that makes reading its result an error. */
async function completeWithMark({ task, codec }: Destination): Promise<Completed> {
  try {
    const bytes = await codec.encode(resultSubject(task.id), new Uint8Array(DROPPED));
    return { ...WITHOUT_RESULT, bytes };
  } catch {
    return { ...WITHOUT_RESULT, bytes: DROPPED }; // the mark holds no secret
  }
}
