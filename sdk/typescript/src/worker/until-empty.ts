// Finds out when a worker with the option `untilEmpty` has nothing left to do.
import type { ApiClient } from "../api-client.js";
import { sleep } from "../duration.js";
import type { Session } from "./session.js";

/** The pause between checks, in milliseconds. It doubles while the worker is idle and the server still expects work. */
const FIRST_PAUSE = 20;
const LONGEST_PAUSE = 1_000;

/** The response to `GET /v1/workers/{id}`. */
interface ApiWorker {
  has_backlog?: boolean;
  worker: { running: number };
}

/** Waits until a session holds no lease and no task is pending for it. It returns false if the session or the signal ends first. */
export async function awaitEmpty(client: ApiClient, session: Session, signal: AbortSignal): Promise<boolean> {
  const isIdle = (): boolean => session.leases.size === 0;
  let pause = FIRST_PAUSE;
  while (session.isOpen && !signal.aborted) {
    // A lease can arrive during the request.
    if (isIdle() && (await isEmptyOnServer(client, session, signal)) && isIdle()) return true;

    await sleep(pause, signal);
    pause = isIdle() ? Math.min(2 * pause, LONGEST_PAUSE) : FIRST_PAUSE;
  }
  return false;
}

async function isEmptyOnServer(client: ApiClient, session: Session, signal: AbortSignal): Promise<boolean> {
  try {
    const { has_backlog, worker } = await client.call<ApiWorker>("GET", `/workers/${session.id}`, undefined, {
      signal,
    });
    return has_backlog === false && worker.running === 0;
  } catch {
    return false; // the next check asks again
  }
}
