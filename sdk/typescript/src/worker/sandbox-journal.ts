// A sandboxed handler's journal. The steps run in the sandbox, and the worker, which has the keys and the connections, stores them.

import { randomUUID } from "node:crypto";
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

/** A child as a sandbox sends it. Its schemas cannot be sent, so the sandbox has applied them. */
interface Child extends Named {
  payload: Encoded;
  options: TaskOptions;
}

/** A call of a method of `JournalStore`. */
type Call =
  | { method: "load" }
  | { method: "noteStep" }
  | { method: "write"; write: Write }
  | { method: "open"; entry: Entry }
  | { method: "warn"; args: Parameters<JournalStore["warn"]> }
  | { method: "encodeChild"; child: Child };

export interface JournalRequest {
  /** It is unique among the tasks of a process, because a response can arrive after its task has ended. */
  id: string;
  call: Call;
}

export interface JournalResponse {
  id: string;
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

/** The sandbox's side. `JournalStore` documents its public members. */
export class SandboxStore implements JournalStore {
  readonly terms: Terms;
  readonly deadline: number;
  readonly strictValues: boolean | undefined;
  isLastAttempt: boolean;
  readonly #calls = new Map<string, (response: JournalResponse) => void>();
  readonly #idPrefix = randomUUID();
  #requests = 0;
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

  warn(...args: Parameters<JournalStore["warn"]>): void {
    this.send({ id: this.#nextId(), call: { method: "warn", args } });
  }

  load(): Promise<Page> {
    return this.#call({ method: "load" });
  }

  noteStep(): void {
    if (!this.#hasStartedStep) this.send({ id: this.#nextId(), call: { method: "noteStep" } });
    this.#hasStartedStep = true;
  }

  write(write: Write): Promise<Written> {
    return this.#call({ method: "write", write });
  }

  open(entry: Entry): Promise<Uint8Array> {
    return this.#call({ method: "open", entry });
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
    await encodeTask(encoding, child); // applies the schema
    return this.#call({ method: "encodeChild", child: { kind, aliases, payload, options } });
  }

  receive(response: JournalResponse): void {
    const settle = this.#calls.get(response.id);
    if (!settle) return; // it may belong to the previous task
    this.isLastAttempt = response.isLastAttempt ?? this.isLastAttempt;
    settle(response);
    this.#calls.delete(response.id);
  }

  #nextId(): string {
    this.#requests++;
    return `${this.#idPrefix}/${this.#requests}`;
  }

  #call<T>(call: Call): Promise<T> {
    return new Promise((resolve, reject) => {
      const id = this.#nextId();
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
    const value = await perform(store, call);
    return call.method === "write" ? { id, value, isLastAttempt: store.isLastAttempt } : { id, value };
  } catch (error) {
    const { code, reason } = RowlockError.is(error) ? error : { code: "internal" as const, reason: undefined };
    return { id, error: { code, message: messageOf(error), reason, retryDelay: retryDelayOf(error) } };
  }
}

function perform(store: JournalStore, call: Call): unknown {
  switch (call.method) {
    case "load":
      return loadOpened(store);
    case "noteStep":
      return store.noteStep();
    case "write":
      return store.write(call.write);
    case "open":
      return store.open(call.entry);
    case "warn":
      return store.warn(...call.args);
    case "encodeChild": {
      const { kind, aliases, payload, options } = call.child;
      const type = task<unknown>(kind, { aliases });
      return store.encodeChild(type.of(decodePayload(payload), options));
    }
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
