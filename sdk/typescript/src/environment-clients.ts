// The clients whose addresses come from the environment, which `useServer` sends to a test's server.

// An application may use another copy of this package than its tests.
const CLIENTS = Symbol.for("rowlock.environmentClients");
const shared = globalThis as { [CLIENTS]?: Set<WeakRef<object>> };
shared[CLIENTS] ??= new Set();
const clients = shared[CLIENTS];

const collected = new FinalizationRegistry<WeakRef<object>>((ref) => clients.delete(ref));

/** Notes a client, without keeping it alive. */
export function noteEnvironmentClient(client: object): void {
  const ref = new WeakRef(client);
  clients.add(ref);
  collected.register(client, ref);
}

/** Returns those that still exist. */
export function environmentClients(): object[] {
  return [...clients].flatMap((ref) => ref.deref() ?? []);
}
