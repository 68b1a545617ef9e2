// Makes the servers apply each enqueue request once, however often it is sent.
//
// A request normally has a request ID. The servers remember only the last million IDs of all programs, so a busy client opens a producer
// session and numbers its requests instead.
import { randomUUID } from "node:crypto";
import { hostname } from "node:os";
import { RowlockError } from "../errors.js";
import type { Call, Caller } from "../transport/caller.js";
import { isForgotten } from "../transport/failures.js";

/** How many consecutive requests of a token use request IDs before a session is opened for it. */
const MAX_WITHOUT_SESSION = 8;

/** A producer's registration with the servers. */
interface Session {
  id: string;
  /** The `token` of its requests. The servers let only the token that opened a session use it. */
  token: string | undefined;
  /** The sequence number of its latest request. */
  last: number;
  /** The sequence numbers of requests in flight, ascending. */
  unacked: Set<number>;
}

/** What limits the duration of a call, and its token if it is made on behalf of other callers. */
export type Bounds = Pick<Call, "signal" | "since" | "token">;

/** Gives each enqueue request a request ID or a sequence number, and sends it. */
export class Numbering {
  /** The token of the latest request, and how many consecutive requests have had it. */
  #streak: { token: string | undefined; requests: number } = { token: undefined, requests: 0 };
  #session: Session | undefined;
  #isOpening = false;

  constructor(private readonly link: Caller) {}

  /** Sends a JSON list of tasks. `requestId` is the caller's, if it has given one. */
  enqueue<T>(tasks: string, requestId: string | undefined, bounds: Bounds): Promise<T> {
    if (requestId !== undefined) return this.#sendWithId(requestId, tasks, bounds);

    const { token } = bounds;
    if (token !== this.#streak.token) this.#streak = { token, requests: 0 };
    this.#streak.requests++;

    // Concurrent requests do not wait for the session: they use request IDs.
    const needsSession = this.#streak.requests > MAX_WITHOUT_SESSION && !this.#sessionOf(token);
    if (needsSession && !this.#isOpening) return this.#open(bounds).then(() => this.#sendNumbered(tasks, bounds));
    return this.#sendNumbered(tasks, bounds);
  }

  #sessionOf(token: string | undefined): Session | undefined {
    return this.#session?.token === token ? this.#session : undefined;
  }

  /** Sends a request in the session of its token, or with a random ID if there is none. */
  async #sendNumbered<T>(tasks: string, bounds: Bounds): Promise<T> {
    const session = this.#sessionOf(bounds.token);
    if (!session) return this.#sendWithId(randomUUID(), tasks, bounds);

    session.last++;
    const sequence = session.last;
    session.unacked.add(sequence);
    const [lowest] = session.unacked;
    try {
      const identity = `"producer_id":"${session.id}","sequence":"${sequence}","acked_below":"${lowest}"`;
      return await this.#send<T>(identity, tasks, bounds);
    } catch (error) {
      if (!RowlockError.is(error, "state") || !isForgotten(error)) throw error;

      // Nothing was applied, or the code would be unknown_outcome.
      if (this.#session === session) this.#session = undefined;
      return this.#sendWithId(randomUUID(), tasks, bounds);
    } finally {
      session.unacked.delete(sequence);
    }
  }

  #sendWithId<T>(requestId: string, tasks: string, bounds: Bounds): Promise<T> {
    return this.#send(`"request_id":${JSON.stringify(requestId)}`, tasks, bounds);
  }

  /** `identity` is the JSON of the fields that identify the request. */
  #send<T>(identity: string, tasks: string, { signal, since, token }: Bounds): Promise<T> {
    const text = `{${identity},"tasks":${tasks}}`;
    return this.link.call<T>({ method: "POST", path: "/tasks", text, once: true, signal, since, token });
  }

  async #open(bounds: Bounds): Promise<void> {
    this.#isOpening = true;
    try {
      const call: Call = { method: "POST", path: "/producers", body: { name: hostname() }, once: true, ...bounds };
      const { producer_id: id } = await this.link.call<{ producer_id?: string }>(call);
      if (id) this.#session = { id, token: bounds.token, last: 0, unacked: new Set() };
    } catch (error) {
      if (!RowlockError.is(error, "unknown_outcome")) throw error;
      // No task has been sent, so the outcome of the caller's call is known.
      throw RowlockError.is(error.cause) ? error.cause : new RowlockError("unavailable", error.message);
    } finally {
      this.#isOpening = false;
    }
  }
}
