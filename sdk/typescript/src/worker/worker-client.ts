import type { ApiClient } from "../api-client.js";
import type { TaskInfo } from "../info.js";
import type { Schedules } from "../schedules.js";
import type { HeartbeatListener, SessionHeartbeats } from "./heartbeats.js";
import type { ThreadData } from "./messages.js";

/** A worker, as its client sees it. */
export interface RunningWorker {
  /** Stops it because the client is closing, and resolves when it has ended. */
  interrupt(): Promise<void>;
}

/** The part of `Client` that a worker uses. */
export interface WorkerClient extends ApiClient {
  readonly schedules: Pick<Schedules, "sync">;
  /** A worker is in this set while it runs. */
  readonly workers: Set<RunningWorker>;
  get(id: string, options: { omitPayload: true; signal?: AbortSignal }): Promise<TaskInfo>;
  startHeartbeats(data: ThreadData, listener: HeartbeatListener): Promise<SessionHeartbeats>;
}
