// Passes each call of the test client to the function that answers its route.
import { deserialize, serialize } from "node:v8";
import type { Call } from "../transport/caller.js";
import { mayRepeat, tasksIn } from "./kinds.js";
import type { ApiNewTask } from "./records.js";
import { conflict } from "./refusals.js";
import { checkFields, unsupported } from "./requests.js";

/** A call, as a route sees it. */
export interface Request {
  /** The ID or name in the path, or "". */
  name: string;
  body: Record<string, unknown>;
  query: URLSearchParams;
  signal: AbortSignal | undefined;
  /** How long a long poll may take, in milliseconds. */
  wait: number;
}

/** A route that the test client models. */
export interface Route {
  /** The method and the path, in which `*` stands for an ID or a name: `GET /tasks/*:wait`. */
  pattern: string;
  /** The fields that it models besides `request_id` and `stale`, separated by white space. Any other is refused. */
  fields?: string;
  answer(request: Request): unknown;
}

/** Answers calls, and replays the response to a request ID that it has seen. */
export class Router {
  readonly #routes: { route: Route; matcher: RegExp }[];
  /** By request ID. */
  readonly #answered = new Map<string, { response: unknown; tasks: ApiNewTask[] }>();

  constructor(
    routes: Route[],
    /** Called before a route answers. */
    private readonly prepare: (route: Route) => void,
  ) {
    this.#routes = routes.map((route) => ({ route, matcher: matcherOf(route.pattern) }));
  }

  /** Returns a copy of the response. A route or field that is not modeled is an error. */
  async call({ method, path, body, text, signal, wait = 0 }: Call): Promise<unknown> {
    const { pathname, searchParams: query } = new URL(path, "memory://x");
    const given: Request["body"] = JSON.parse(text ?? JSON.stringify(body ?? {}));
    const id = (given.request_id ?? query.get("request_id") ?? undefined) as string | undefined;
    const tasks = tasksIn(given);

    const earlier = id === undefined ? undefined : this.#answered.get(id);
    if (earlier && !mayRepeat(earlier.tasks, tasks)) {
      throw conflict("the request ID was already used for tasks of other kinds", "request_id_used");
    }
    if (earlier) return earlier.response;

    const target = `${method} ${pathname}`;
    const { route, name } = this.#find(target);
    checkFields({ ...given, ...Object.fromEntries(query) }, `request_id stale ${route.fields ?? ""}`, target);
    this.prepare(route);
    const response = await route.answer({ name, body: given, query, signal, wait });
    if (id !== undefined) this.#answered.set(id, { response, tasks });
    return deserialize(serialize(response)); // jsdom has no structuredClone
  }

  /** Forgets all request IDs. */
  clear(): void {
    this.#answered.clear();
  }

  #find(target: string): { route: Route; name: string } {
    for (const { route, matcher } of this.#routes) {
      const match = matcher.exec(target);
      if (match) return { route, name: decodeURIComponent(match[1] ?? "") };
    }
    throw unsupported(target);
  }
}

function matcherOf(pattern: string): RegExp {
  return new RegExp(`^${pattern.replace("*", "([^/:]+)")}$`);
}
