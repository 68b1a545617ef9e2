// A sandboxed handler's journal. The steps run in the sandbox, and the worker, which has the keys and the connections, stores them.

import type { Named } from "../aliases.js";
import { performance } from "../clock.js";
import { PLAIN } from "../codec.js";
import { type Encoding, encodeTask } from "../enqueue/encode.js";
import { type ErrorCode, messageOf, RowlockError } from "../errors.js";
import type { TaskOptions } from "../options.js";
import { mergeOptions } from "../options.js";
import { keepPlain } from "../steps/cache.js";
import type { Entry, JournalStore, Page, Terms, Write, Written } from "../steps/store.js";
import { type NewTask, task } from "../task.js";
import { decodePayload, type Encoded } from "../values/payload.js";
import { snapshotArguments } from "../values/policy.js";
import { retryDelayOf } from "./causes.js";
import { RetryAfter, type StopCause } from "./errors.js";
import type { LeasedTask } from "./leased-task.js";
import { stoppedBy } from "./surroundings.js";

type Call =
  | { load: true }
  | { step: true }
  | { write: Write }
  | { open: Entry }
  | { warn: Parameters<JournalStore["warn"]> }
  | { child: Named & { payload: Encoded; options: TaskOptions } };

export interface JournalRequest {
  id: number;
  call: Call;
}

export interface JournalResponse {
  id: number;
  value?: unknown;
  /** The store's value after a write. */
  isLastAttempt?: boolean;
  error?: { code: ErrorCode; message: string; reason: string | undefined; retryDelay: number | undefined };
}

/** The part of a store that is sent with the task. */
export interface JournalData extends Pick<JournalStore, "terms" | "strictValues" | "isLastAttempt"> {
  /** Until the attempt times out, in milliseconds. The processes have different clocks. */
  timeLeft: number;
}

/** Returns what a sandbox needs to know of a store. */
export function journalData({ terms, strictValues, isLastAttempt, deadline }: JournalStore): JournalData {
  const { payload: _p, related: _r, onCancelling: _o, ...data } = terms as LeasedTask;
  return { terms: data, strictValues, isLastAttempt, timeLeft: deadline - performance.now() };
}

let lastId = 0;

/** The sandbox's side. */
export class SandboxStore implements JournalStore {
  readonly terms: Terms;
  readonly deadline: number;
  readonly strictValues: boolean | undefined;
  isLastAttempt: boolean;
  readonly #calls = new Map<number, (response: JournalResponse) => void>();
  #hasStartedStep = false;

  constructor(
    data: JournalData,
    private readonly signal: AbortSignal,
    private readonly send: (request: JournalRequest) => void,
  ) {
    this.terms = data.terms;
    this.deadline = performance.now() + data.timeLeft;
    this.strictValues = data.strictValues;
    this.isLastAttempt = data.isLastAttempt;
  }

  get stopped(): StopCause | undefined {
    return stoppedBy(this.signal);
  }

  warn(...warn: Parameters<JournalStore["warn"]>): void {
    this.send({ id: ++lastId, call: { warn } });
  }

  load(): Promise<Page> {
    return this.#call({ load: true });
  }

  noteStep(): void {
    if (!this.#hasStartedStep) this.send({ id: ++lastId, call: { step: true } });
    this.#hasStartedStep = true;
  }

  write(write: Write): Promise<Written> {
    return this.#call({ write });
  }

  open(entry: Entry): Promise<Uint8Array> {
    return this.#call({ open: entry });
  }

  async encodeChild(child: NewTask): Promise<object> {
    // This encoding only checks the child. The worker encodes it for the servers.
    const encoding: Encoding = {
      codec: PLAIN,
      strictValues: this.strictValues,
      warn: this.warn.bind(this),
      middleware: [],
      hasLevel: () => false,
    };
    const { kind, aliases } = child.type;
    const payload = snapshotArguments(encoding, child.payload, `the payload of kind ${JSON.stringify(kind)}`);
    const options = structuredClone(mergeOptions(child.type.options, child.options));
    await encodeTask(encoding, child); // applies the schema, which cannot be sent
    return this.#call({ child: { kind, aliases, payload, options } });
  }

  receive(response: JournalResponse): void {
    const settle = this.#calls.get(response.id);
    if (!settle) return; // it may belong to the previous task
    this.isLastAttempt = response.isLastAttempt ?? this.isLastAttempt;
    settle(response);
    this.#calls.delete(response.id);
  }

  #call<T>(call: Call): Promise<T> {
    return new Promise((resolve, reject) => {
      const id = ++lastId;
      this.#calls.set(id, ({ value, error }) => (error ? reject(restore(error)) : resolve(value as T)));
      this.send({ id, call });
    });
  }
}

/** Returns the error that the worker has described, with the `RetryAfter` of its codec. */
function restore({ code, message, reason, retryDelay }: NonNullable<JournalResponse["error"]>): RowlockError {
  const cause = retryDelay === undefined ? undefined : new RetryAfter(message, retryDelay);
  return new RowlockError(code, message, { reason, cause });
}

/** The worker's side. It never rejects. */
export async function serveJournal(store: JournalStore, { id, call }: JournalRequest): Promise<JournalResponse> {
  try {
    if ("load" in call) return { id, value: await loadOpened(store) };
    if ("step" in call) return { id, value: store.noteStep() };
    if ("write" in call) {
      const value = await store.write(call.write);
      return { id, value, isLastAttempt: store.isLastAttempt };
    }
    if ("open" in call) return { id, value: await store.open(call.open) };
    if ("warn" in call) return { id, value: store.warn(...call.warn) };
    const { kind, aliases, payload, options } = call.child;
    return { id, value: await store.encodeChild(task<unknown>(kind, { aliases }).of(decodePayload(payload), options)) };
  } catch (e) {
    const { code, reason } = RowlockError.is(e) ? e : { code: "internal" as const, reason: undefined };
    return { id, error: { code, message: messageOf(e), reason, retryDelay: retryDelayOf(e) } };
  }
}

/** Loads a journal with its values decoded, which saves a round trip for each. The others fail when the handler asks for them. */
async function loadOpened(store: JournalStore): Promise<Page> {
  const page = await store.load();
  const entries: Entry[] = [];
  for (const e of page.entries ?? []) {
    let { plain } = e;
    if (e.value && e.kind !== "race" && !plain) {
      plain = await store.open(e).catch(() => undefined);
      if (plain) keepPlain(e, plain);
    }
    entries.push(plain ? { ...e, plain, value: "" } : e);
  }
  return { ...page, entries };
}
