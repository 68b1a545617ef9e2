import { type ApiRoute, buildRequest, get, type Params, type Result } from "../api";
import { send, toFailure } from "../http";

type QueueRoute = ApiRoute<"post"> & `queues/{name}:${string}`;

/** Posts a change to a queue, with a reason for the audit log. It throws if the queue is gone, because the server would create it. */
export async function changeQueue<R extends QueueRoute>(route: R, params: Params<"post", R> & { name: string }, reason = "") {
  const { name } = params;
  try {
    await get("queues/{name}", { name });
  } catch (e) {
    throw toFailure(e).status === 404 ? new Error(`The queue ${name} has been deleted, so nothing was changed.`) : e;
  }
  return (await send({ ...buildRequest("post", route, params), reason })) as Result<"post", R>;
}
