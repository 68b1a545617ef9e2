// Keeps an application's client away from its usual servers. The parts of a client all hold its link, so the link's members are replaced.
import type { Client } from "../client.js";
import { RowlockError } from "../errors.js";
import type { Caller } from "../transport/caller.js";
import { Link } from "../transport/link.js";

type Route = Omit<Caller, "patience" | "logger">;

const redirects = new WeakMap<Client, Redirect>();

/** Routes a client's calls to its newest test server. Without one, calls throw until every holder has released the client. */
export class Redirect {
  readonly #original: Route;
  readonly #holders = new Set<object>();
  readonly #servers = new Set<Route>();

  private constructor(private readonly client: Client) {
    this.#original = routeOf(client.link);
  }

  /** Takes a client from its usual servers. */
  static hold(client: Client, holder: object): Redirect {
    const redirect = Redirect.#take(client);
    redirect.#holders.add(holder);
    redirect.#apply();
    return redirect;
  }

  /** Like `connect`, for a client that nobody holds. It leaves other clients alone. */
  static borrow(client: Client, url: string): () => unknown {
    const redirect = Redirect.#take(client);
    return redirect.#holders.size > 0 ? () => {} : redirect.connect(url);
  }

  static #take(client: Client): Redirect {
    const redirect = redirects.get(client) ?? new Redirect(client);
    redirects.set(client, redirect);
    // The long polls of running workers would still take tasks from the usual servers.
    if (redirect.#route() === redirect.#original) void redirect.#stopWorkers();
    return redirect;
  }

  release(holder: object): void {
    this.#holders.delete(holder);
    this.#apply();
  }

  /** Sends calls to a test server until the returned function is called, which also stops the client's workers. */
  connect(url: string): () => Promise<void> {
    const { patience, logger } = this.client.link;
    const route = routeOf(
      new Link({ urls: [url], token: undefined, tokenFile: undefined, tls: undefined }, patience, logger),
    );
    this.#servers.add(route);
    this.#apply();
    return async () => {
      await this.#stopWorkers();
      route.close();
      this.#servers.delete(route);
      this.#apply();
    };
  }

  #stopWorkers(): Promise<unknown> {
    return Promise.all([...this.client.workers].map((worker) => worker.interrupt()));
  }

  #route(): Route {
    const server = [...this.#servers].at(-1);
    if (server) return server;
    return this.#holders.size > 0 ? { ...this.#original, call: async () => refuse(), stream: refuse } : this.#original;
  }

  #apply(): void {
    Object.assign(this.client.link, this.#route());
  }
}

function routeOf(link: Caller): Route {
  return {
    connection: link.connection,
    call: link.call.bind(link),
    stream: link.stream.bind(link),
    next: link.next.bind(link),
    close: link.close.bind(link),
  };
}

function refuse(): never {
  const advice =
    "make the call during a test, or call release() on the result of useServer to use the client's own servers";
  throw new RowlockError("closed", `this client belongs to useServer, and no test server is running: ${advice}`, {
    reason: "no_test_server",
  });
}
