// A server silently drops the options that its feature level lacks, so a client checks the level before it sends any.
import { RowlockError } from "../errors.js";
import { Failure } from "./failures.js";

/** The feature level that a call needs. */
export interface Requirement {
  level: number;
  /** What needs it, for the error. */
  what: string;
}

/** What every call needs. */
export const BASELINE: Requirement = { level: 14, what: "this version of the SDK" };

/** The levels of the fields that are left out below them. */
export const LEVEL_FORMER_KINDS = 15;
export const LEVEL_ERROR_DETAILS = 15;

/** The levels in a member's status. */
export interface ApiStatus {
  /** The cluster's level, as far as the member has applied the log. */
  feature_level?: number;
  /** The highest level of the member's version. */
  supported_level?: number;
  max_feature_level?: number | null;
}

/** Returns the cluster's feature level if it meets a requirement, and otherwise the reason not to send the call. */
export function checkLevel(status: ApiStatus, { level, what }: Requirement): number | Failure {
  const { feature_level: applied, supported_level: supported = 0, max_feature_level: limit } = status;
  if (applied === undefined) return level; // it is not a member's status, so the servers decide

  // A member that supports a later level raises its cluster to the baseline before it serves.
  const current = supported > BASELINE.level ? Math.max(applied, BASELINE.level) : applied;
  if (current >= level) return current;

  // A member reports 0 until it has found its cluster, and 1 until it has applied the first raise.
  if (applied <= 1 && limit !== 1) {
    const error = new RowlockError("unavailable", "the server is waiting for its cluster to form");
    return new Failure(error, { source: "api" });
  }
  const problem = `${what} requires feature level ${level}, and the cluster is at level ${current}`;
  const message = `${problem}: upgrade all servers, one release at a time, and raise any --max-feature-level`;
  return new Failure(new RowlockError("state", message, { reason: "feature_level" }), { source: "api" });
}
