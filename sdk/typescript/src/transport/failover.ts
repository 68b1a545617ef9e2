import type { Logger } from "../call.js";
import { performance } from "../clock.js";
import { RowlockError } from "../errors.js";
import type { Connection } from "./connection.js";
import { Failure } from "./failures.js";
import { Member } from "./member.js";
import { proxyFor } from "./proxy.js";

/** For how long a silent member is skipped, in milliseconds. */
const AVOID_SILENT = 5_000;

/** Chooses the member to which all calls of a client go, and logs the start and the end of an outage. */
export class Failover {
  readonly members: readonly Member[];

  #current: Member;
  /** Whether any server has ever responded. Until then, the settings may be wrong. */
  #hasReached = false;
  /** The number of consecutive attempts that found no available server. */
  #failures = 0;
  #hasLoggedOutage = false;

  constructor(
    { urls, tls }: Connection,
    private readonly logger: Logger,
  ) {
    this.members = urls.map((url) => {
      const proxy = proxyFor(new URL(url), process.env, (message) => logger.warn(message));
      return new Member(url, proxy, tls);
    });
    this.#current = this.members[0] as Member;
  }

  /** The member for the next attempt. */
  get current(): Member {
    return this.#current;
  }

  /** Moves to the next member that has not been silent recently or, if all have, to the next one. */
  next(): void {
    const after = this.members.indexOf(this.#current) + 1;
    const candidates = [...this.members.slice(after), ...this.members.slice(0, after)];
    const recently = performance.now() - AVOID_SILENT;
    const responsive = candidates.find((member) => member.silentAt < recently);
    this.#current = responsive ?? (candidates[0] as Member);
  }

  /** Records that a member has served a request, which ends an outage. */
  reached(member: Member): void {
    this.#hasReached = true;
    this.#failures = 0;
    if (!this.#hasLoggedOutage) return;

    this.#hasLoggedOutage = false;
    this.logger.info(`rowlock: connected to ${member}`);
  }

  /** Records a failed attempt, and leaves the member if it is at fault. It returns the failure as the caller should see it. */
  failed(member: Member, failure: Failure): Failure {
    const { error, source, retriesHere } = failure;
    const isMembersFault = source === "setup" || (error.code === "unavailable" && !retriesHere);
    if (isMembersFault) {
      this.#failures++;
      if (this.#current === member) this.next(); // otherwise, a concurrent call has already left it
    } else if (source === "api") {
      this.reached(member);
    }

    // Settings that have worked before are not wrong: a proxy is being reconfigured.
    const isTemporary = source === "setup" && this.#hasReached;
    if (!isTemporary) return failure;
    return new Failure(new RowlockError("unavailable", error.message, { cause: error }), { source });
  }

  /** Logs an outage once every member has failed, so that the program does not just seem to hang. */
  logOutage(error: RowlockError, retryFor: number): void {
    if (this.#hasLoggedOutage || this.#failures <= this.members.length) return;

    this.#hasLoggedOutage = true;
    const hasLimit = retryFor > 0 && Number.isFinite(retryFor);
    const limit = hasLimit ? ` for ${Math.round(retryFor) / 1000} s` : "";
    this.logger.warn(`rowlock: ${error.message}; retrying${limit}`);
  }
}
