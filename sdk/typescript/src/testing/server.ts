// A real server for each test, with the application's own client and worker.
import { execFile } from "node:child_process";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { promisify } from "node:util";
import { Client } from "../client.js";
import { environmentClients } from "../environment-clients.js";
import { optionCheck } from "../unknown-options.js";
import { type UnexpectedError, unexpectedErrors } from "../worker/unexpected.js";
import type { Worker } from "../worker/worker.js";
import { findBinary, startDevServer } from "./dev-server.js";
import { HandlerErrors } from "./handler-errors.js";
import { Redirect } from "./redirect.js";

/** The options of `useServer`. */
export interface TestServerConfig {
  /** The hooks of Vitest, Jest or `node:test`. */
  beforeEach: (hook: () => Promise<void>) => unknown;
  afterEach: (hook: () => Promise<void>) => unknown;
  /**
   * The application's client. During a test it uses the test's server, with its own middleware and codec. At other times its calls throw,
   * until `release`. Default: a new client.
   */
  client?: Client | undefined;
  /** Creates the application's worker, which runs during each test. */
  worker?: ((client: Client) => Worker | Promise<Worker>) | undefined;
  /** If true, unexpected errors of handlers and steps fail the test. If false, they are ignored. Default: they are printed. */
  throwErrors?: boolean | undefined;
  /** Flags of `rowlock dev`. */
  flags?: readonly string[] | undefined;
}

/** The server of the current test. Its properties throw outside a test. */
export interface TestServer {
  readonly client: Client;
  /** The address of the HTTP API and the dashboard. */
  readonly url: string;
  /**
   * Relays the committed rows of an outbox table to this server. `dsn` is a PostgreSQL URL, or a string of `key=value` pairs. A rejected
   * row stays in the table with its error.
   */
  deliverOutbox(dsn: string, options?: { table?: string | undefined }): Promise<Delivered>;
  /** Gives the application's client its own servers back, from the end of the current test until the next one starts. */
  release(): void;
}

/** The numbers of outbox rows that were relayed. */
export interface Delivered {
  enqueued: number;
  rejected: number;
}

type Undo = () => unknown;
type RunningServer = Omit<TestServer, "release">;

const CREDENTIALS = ["TOKEN", "TOKEN_FILE", "TLS_CA", "TLS_CERT", "TLS_KEY", "CREDENTIALS_DIR"];

const checkConfig = optionCheck<TestServerConfig>("useServer", {
  beforeEach: true,
  afterEach: true,
  client: true,
  worker: true,
  throwErrors: true,
  flags: true,
});

const checkDelivery = optionCheck("deliverOutbox", { table: true });

/**
 * Gives each test of the file or suite an empty server: `useServer({ beforeEach, afterEach, client, worker: createWorker })`.
 * Subtests and concurrent tests share one. During a test, all clients without `addrs` use it, and new subprocesses find it
 * through `ROWLOCK_URL` and `ROWLOCK_ADDR`.
 */
export function useServer(config: TestServerConfig): TestServer {
  if (typeof config?.beforeEach !== "function" || typeof config.afterEach !== "function")
    throw new TypeError("useServer needs the test runner's hooks: useServer({ beforeEach, afterEach })");
  checkConfig(config);
  const undo: Undo[] = [];
  const held = new Set<Redirect>();
  const hold = (client: Client): Redirect => {
    const redirect = Redirect.hold(client, held);
    held.add(redirect);
    return redirect;
  };
  if (config.client) hold(config.client);
  let current: RunningServer | undefined;
  let tests = 0;
  let last = Promise.resolve();
  const inTurn = (action: () => Promise<void>): Promise<void> => (last = last.then(action, action));

  const enter = async (): Promise<void> => {
    tests++;
    current ??= await start(config, hold, undo);
  };
  const leave = async (): Promise<void> => {
    tests = Math.max(tests - 1, 0); // after an earlier hook has failed, a runner skips `enter`
    if (tests > 0) return;
    current = undefined;
    await unwind(undo);
  };
  // node:test omits afterEach if a test skips itself, but not the hooks of the test's context.
  let hasContext = false;
  config.beforeEach(function (this: { after?: (hook: () => Promise<void>) => void } | undefined) {
    hasContext = typeof this?.after === "function";
    this?.after?.(() => inTurn(leave));
    return inTurn(enter);
  });
  config.afterEach(async () => (hasContext ? undefined : inTurn(leave)));

  const server = (): RunningServer => {
    if (!current) throw new Error("the server of useServer exists only during a test");
    return current;
  };
  return {
    get client() {
      return server().client;
    },
    get url() {
      return server().url;
    },
    deliverOutbox(dsn, options) {
      checkDelivery(options);
      return server().deliverOutbox(dsn, options);
    },
    release() {
      for (const redirect of held) redirect.release(held);
      held.clear();
    },
  };
}

/** Starts a server and the application. It adds what reverses each step to `undo`, also if a later step fails. */
async function start(
  config: TestServerConfig,
  hold: (client: Client) => Redirect,
  undo: Undo[],
): Promise<RunningServer> {
  const { api, http, stop } = await startDevServer(config.flags ?? []);
  undo.push(stop);
  const url = `http://${http}`;
  undo.push(collectErrors(url, config.throwErrors));
  undo.push(setVariable("ROWLOCK_URL", url), setVariable("ROWLOCK_ADDR", api));
  undo.push(...CREDENTIALS.map((name) => setVariable(`ROWLOCK_${name}`, undefined)));
  const client = config.client ?? new Client();
  undo.push(hold(client).connect(url));
  for (const other of environmentClients() as Client[]) undo.push(Redirect.borrow(other, url));
  if (config.worker) {
    const worker = await config.worker(client);
    if (typeof worker?.run !== "function") throw new TypeError("the worker option must return client.worker(…)");
    const own = worker.client as Client;
    if (own !== client) undo.push(hold(own).connect(url));
    let failure: Error | undefined;
    worker.run().catch((e: Error) => {
      failure = e;
    });
    await worker.ready;
    undo.push(async () => {
      await worker.interrupt();
      if (failure) throw failure;
    });
  }
  return { client, url, deliverOutbox: (dsn, options) => relay(api, dsn, options?.table ?? "rowlock_outbox") };
}

/** Collects the unexpected errors of this process's workers on a server, and reports them at the end. */
function collectErrors(url: string, throwErrors: boolean | undefined): Undo {
  const errors = new HandlerErrors();
  const collect = (message: unknown): void => {
    const { task, error, urls } = message as UnexpectedError;
    if (urls.includes(url)) errors.add(task, error);
  };
  subscribe(unexpectedErrors.name, collect);
  return () => {
    unsubscribe(unexpectedErrors.name, collect);
    errors.report(throwErrors);
  };
}

async function relay(address: string, dsn: string, table: string): Promise<Delivered> {
  const binary = findBinary();
  const flags = ["--once", "-o", "json", "--addr", address, "--table", table, "--dsn", dsn];
  try {
    const { stdout } = await promisify(execFile)(binary, ["outbox", ...flags]);
    const { enqueued, refused } = JSON.parse(stdout);
    return { enqueued, rejected: refused };
  } catch (e) {
    const { stderr = "", code } = e as { stderr?: string; code?: unknown };
    throw new Error(`cannot deliver the outbox: ${stderr || code}`); // its message would show the password
  }
}

/** Reverses all steps, last first, even if one fails. */
async function unwind(undo: Undo[]): Promise<void> {
  try {
    await undo.pop()?.();
  } finally {
    if (undo.length > 0) await unwind(undo);
  }
}

function setVariable(name: string, value: string | undefined): Undo {
  const before = process.env[name];
  if (value === undefined) delete process.env[name];
  else process.env[name] = value;
  return () => setVariable(name, before);
}
