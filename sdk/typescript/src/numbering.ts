import { randomUUID } from "node:crypto";
import { hostname } from "node:os";
import { RowlockError } from "./errors.js";
import { isForgotten } from "./failures.js";
import type { Call, Caller } from "./link.js";

/** How many consecutive requests of a token use request IDs before a session is opened for it. */
const FEW = 8;

/** A producer's registration with the servers. */
interface Session {
  id: string;
  /** The `token` of its requests. The servers let only the token that opened a session use it. */
  token: string | undefined;
  last: number;
  /** The sequence numbers of requests in flight, ascending. */
  unacked: Set<number>;
}

/** What limits the duration of a call, and its token if it is made on behalf of other callers. */
export type Bounds = Pick<Call, "signal" | "since" | "token">;

/**
 * Numbering makes the servers apply each enqueue request once, however often it is sent. They remember the last million request IDs of
 * all programs, so a busy client opens a producer session and numbers its requests instead.
 */
export class Numbering {
  #lastToken: string | undefined;
  /** How many consecutive requests had `#lastToken`. */
  #requests = 0;
  #session: Session | undefined;
  #opening = false;

  constructor(private readonly link: Caller) {}

  /** Sends a JSON list of tasks. */
  async enqueue<T>(tasks: string, requestId: string | undefined, bounds: Bounds): Promise<T> {
    if (requestId !== undefined) return this.#send(`"request_id":${JSON.stringify(requestId)}`, tasks, bounds);
    const { token } = bounds;
    this.#requests = token === this.#lastToken ? this.#requests + 1 : 1;
    this.#lastToken = token;
    // Concurrent requests do not wait for the session: they use request IDs.
    if (this.#requests > FEW && !this.#sessionOf(token) && !this.#opening) await this.#open(bounds);
    const session = this.#sessionOf(token);
    if (session) {
      const sequence = ++session.last;
      const [lowest] = session.unacked.add(sequence);
      try {
        const head = `"producer_id":"${session.id}","sequence":"${sequence}","acked_below":"${lowest}"`;
        return await this.#send(head, tasks, bounds);
      } catch (e) {
        // Nothing was applied, or the code would be unknown_outcome.
        if (!RowlockError.is(e, "state") || !isForgotten(e)) throw e;
        if (this.#session === session) this.#session = undefined;
      } finally {
        session.unacked.delete(sequence);
      }
    }
    return this.#send(`"request_id":"${randomUUID()}"`, tasks, bounds);
  }

  #sessionOf(token: string | undefined): Session | undefined {
    return this.#session?.token === token ? this.#session : undefined;
  }

  #send<T>(head: string, tasks: string, bounds: Bounds): Promise<T> {
    const { signal, since, token } = bounds;
    const text = `{${head},"tasks":${tasks}}`;
    return this.link.call<T>({ method: "POST", path: "/tasks", text, once: true, signal, since, token });
  }

  async #open(bounds: Bounds): Promise<void> {
    this.#opening = true;
    try {
      const call: Call = { method: "POST", path: "/producers", body: { name: hostname() }, once: true, ...bounds };
      const { producer_id: id } = await this.link.call<{ producer_id?: string }>(call);
      if (id) this.#session = { id, token: bounds.token, last: 0, unacked: new Set() };
    } catch (e) {
      // No task has been sent, so the outcome of the caller's call is known.
      if (!RowlockError.is(e, "unknown_outcome")) throw e;
      throw RowlockError.is(e.cause) ? e.cause : new RowlockError("unavailable", e.message);
    } finally {
      this.#opening = false;
    }
  }
}
