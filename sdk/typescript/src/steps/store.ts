// The interface between an attempt's steps and the place where its journal is kept. Its messages are in the API's form.
import type { NewTask } from "../task.js";
import type { ValuePolicy } from "../values/policy.js";
import type { StopCause } from "../worker/outcome.js";

export type StepKind = "step" | "checkpoint" | "sleep" | "signal" | "child";
export type StepState = "pending" | "done" | "failed" | "timed_out" | "cancelled";

/** An entry of a journal. The server may omit empty fields. */
export interface Entry {
  number: number;
  /** In the order in which the handler reached the entries; 0 for a signal that it has not reached. */
  position?: number;
  kind: StepKind;
  name: string;
  state: StepState;
  /** Encoded by the codec, in base64. */
  value?: string;
  value_omitted?: boolean;
  error?: string;
  started_at?: string | null;
  finished_at?: string | null;
  deadline?: string | null;
  child_id?: string;
  revision?: string;
}

/** A part of a journal, ordered by entry number. */
export interface Page {
  entries?: Entry[];
  more?: boolean;
}

/** An atomic change of a journal. It has no kind if it only forgets entries. */
export interface Write {
  kind?: StepKind;
  name?: string;
  /** Not yet encoded by the codec. */
  value?: Uint8Array;
  error?: string;
  seconds?: number;
  revision?: number;
  /** Whether a checkpoint has a new value. It is not sent. */
  changed?: boolean;
  /** From `encodeChild`. */
  child?: object;
  forget?: number[] | undefined;
  cancel?: number[] | undefined;
}

/** The entries that a task waits for: the first of them, or all. */
export interface Suspension {
  entries: number[];
  first: boolean;
}

/** The journal of one lease. Its methods reject with a `RowlockError`, whose code is `stale_lease` if the lease is lost. */
export interface JournalStore extends ValuePolicy {
  /** The page that came with the lease. */
  readonly page: Page | null | undefined;
  /** Why the handler was told to stop, if it was. */
  readonly stopped: StopCause | undefined;
  /** Returns the page after an entry number. */
  read(after: number): Promise<Page>;
  /** Resolves when the write is durable, with its entry if it has a kind. */
  write(write: Write): Promise<Entry | undefined>;
  /** Returns an entry's value, decoded by the codec. It fetches an omitted value. */
  open(entry: Entry): Promise<Uint8Array>;
  /** Converts a task to the API's form. It copies the payload before it returns. */
  encodeChild(task: NewTask): Promise<object>;
}
