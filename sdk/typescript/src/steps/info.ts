import { fromApi } from "../api.js";
import { type Codec, valueSubject } from "../codec.js";
import { RowlockError } from "../errors.js";
import { isUnfetched } from "../unfetched.js";
import { contentOf } from "../values/json.js";
import { failOnRead, failOnReadOrCopy } from "../values/omitted.js";
import { decodeRecorded } from "../values/recorded.js";
import type { Entry, StepKind, StepState } from "./store.js";

/** An entry of a task's journal. Fields that do not apply are omitted. */
export interface StepInfo {
  /** Increases in the order in which entries were written. */
  number: number;
  kind: StepKind;
  name: string;
  state: StepState;
  /** The step's value, the checkpoint, the signal's payload or the child's result. Reading it throws as `TaskInfo.payload` does. */
  value?: unknown;
  valueBytes: number;
  /** Reading `value` throws, because it is not included: for example, the task finished in a queue without `keepStepValues`. */
  valueOmitted: boolean;
  error?: string;
  /** The number of the attempt that failed, for a step that waits for its retry. */
  attempt?: number;
  startedAt?: Date;
  finishedAt?: Date;
  /** When the sleep ends or the wait times out. */
  deadline?: Date;
  childId?: string;
  /** How often the checkpoint was saved. */
  revision?: number;
  /** The mailbox from which a signal entry receives, if that is not its name. */
  mailbox?: string;
  /** No work is known to depend on the failure or timeout, so a retry may undo it. */
  provisional?: boolean;
  /** The entry was cancelled to deliver a graceful cancellation. */
  interrupted?: boolean;
  /** For a sleep whose name ends in " (retry)", whether it is the backoff of a step. */
  backoff?: boolean;
  /** An operator has supplied the step's value. */
  supplied?: boolean;
  /** The task is suspended and waits for this entry. */
  awaited: boolean;
}

/** Converts the API's entry. A value that the codec cannot decode is returned as bytes, unless it failed to fetch the value. */
export async function stepInfo(codec: Codec, given: Entry): Promise<StepInfo> {
  const { value, deadline, revision, error_detail: _, save_number: _n, ...entry } = given;
  const { kind } = entry;
  const info = { valueBytes: 0, valueOmitted: false, awaited: false, ...fromApi(entry) } as StepInfo;
  if (deadline) info.deadline = new Date(deadline);
  if (kind === "checkpoint") info.revision = Number(revision);
  if (info.valueOmitted) {
    const text =
      `the value of ${kind} "${entry.name}" was not requested, is not kept or may not be read; ` +
      "a finished task keeps large values only with its queue's keepStepValues, and up to 1 MiB in total";
    failOnRead(info, "value", () => new RowlockError("state", text));
  }
  if (!value) return info;
  const data = new Uint8Array(Buffer.from(value, "base64"));
  try {
    const bytes = kind === "race" ? data : await codec.decode(valueSubject(entry), data);
    info.value = kind === "step" || kind === "checkpoint" ? decodeRecorded(bytes) : contentOf(bytes);
  } catch (error) {
    if (isUnfetched(data, error)) failOnReadOrCopy(info, "value", error);
    else info.value = data;
  }
  return info;
}
