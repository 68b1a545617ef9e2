import { performance } from "../clock.js";
import { isOutage } from "../errors.js";
import { unlessAborted } from "../signals.js";
import type { Caller } from "./caller.js";
import type { ApiStatus } from "./level.js";

/** For how many milliseconds a level that is too low counts. A cluster is upgraded while its programs run. */
const MAX_AGE = 1_000;

/** A request for the level. Its result is undefined if the status is withheld, as by a proxy's routes. */
interface Query {
  level: Promise<number | undefined>;
  /** When it ended. It is Infinity while it is in flight. */
  endedAt: number;
}

/** Finds out whether a cluster takes a field that is left out below its feature level. Concurrent callers share one request. */
export class ClusterLevel {
  /** The highest level that the cluster has reported. A level never falls. */
  #known = 0;
  #query: Query | undefined;

  constructor(private readonly link: Caller) {}

  /** Reports whether to send a field of this level. If the level cannot be read, the field is sent, and the servers decide. */
  async has(level: number, signal: AbortSignal | undefined): Promise<boolean> {
    if (this.#known >= level) return true;

    const reported = await unlessAborted(signal, () => this.#recent().level);
    return reported === undefined || reported >= level;
  }

  #recent(): Query {
    if (this.#query && performance.now() - this.#query.endedAt < MAX_AGE) return this.#query;

    const query: Query = { level: this.#read(), endedAt: Number.POSITIVE_INFINITY };
    query.level.then(
      () => {
        query.endedAt = performance.now();
      },
      () => {
        this.#query = undefined;
      },
    );
    this.#query = query;
    return query;
  }

  async #read(): Promise<number | undefined> {
    try {
      const { feature_level: level } = await this.link.call<ApiStatus>({ method: "GET", path: "/status" });
      this.#known = Math.max(this.#known, level ?? 0);
      return level;
    } catch (error) {
      if (isOutage(error)) throw error;
      return undefined;
    }
  }
}
