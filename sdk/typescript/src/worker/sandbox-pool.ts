import { clearTimeout, setTimeout } from "../clock.js";
import { RowlockError } from "../errors.js";
import { scopeOf } from "../steps/scope.js";
import type { RunningTask } from "./running.js";
import type { SandboxSpec } from "./sandbox.js";
import { Sandbox } from "./sandbox-child.js";
import type { WorkerSettings } from "./sandbox-messages.js";
import { unpackEnd } from "./sandbox-outcome.js";

/** Idle processes beyond the first are ended after this many milliseconds. */
const IDLE_TIME = 30_000;

/**
 * The processes of one sandboxed kind. There is one for each running task, and they are reused.
 *
 * Invariant: a process is in `#all` until it has exited, and also in `#idle` while it waits for a task.
 */
export class SandboxPool {
  readonly #all = new Set<Sandbox>();
  /** With the timers that end them, the most recently used last. */
  readonly #idle = new Map<Sandbox, NodeJS.Timeout>();
  #isClosed = false;

  constructor(
    private readonly spec: SandboxSpec,
    private readonly settings: WorkerSettings,
  ) {}

  /** Starts the first process. It throws if the module cannot be loaded. */
  async start(): Promise<void> {
    // Otherwise each sandbox would start another, without end.
    const isInSandbox = process.env.ROWLOCK_SANDBOX_PARENT === String(process.ppid);
    if (isInSandbox) {
      const message = "a sandboxed module must not start a worker: move the handler to a module of its own";
      throw new RowlockError("invalid", message);
    }

    const sandbox = this.#spawn();
    this.#addIdle(sandbox);
    const cause = await sandbox.loaded;
    if (!cause) return;
    const message = `the sandbox for ${this.spec.module} failed to start: ${cause.message}`;
    throw new RowlockError("invalid", message, { cause });
  }

  /** Behaves like the handler: returns its result or throws its error. */
  async run(task: RunningTask): Promise<unknown> {
    const sandbox = [...this.#idle.keys()].at(-1) ?? this.#spawn();
    this.#removeIdle(sandbox);
    try {
      const scope = scopeOf(task);
      scope.missedInSandbox = [];
      const outcome = await sandbox.run(task);
      scope.missedInSandbox = outcome.missed ?? [];
      if (outcome.kind === "suspended" || outcome.kind === "released") return scope.start().interrupt(outcome);
      return unpackEnd(outcome);
    } finally {
      this.#takeBack(sandbox);
    }
  }

  /** Kills all processes, and waits until they are gone. */
  async close(): Promise<void> {
    this.#isClosed = true;
    for (const sandbox of this.#all) sandbox.kill();
    await Promise.all(this.#all.values().map((sandbox) => sandbox.exited));
  }

  #spawn(): Sandbox {
    const sandbox = new Sandbox(this.spec, this.settings);
    this.#all.add(sandbox);
    void sandbox.exited.then(() => {
      this.#all.delete(sandbox);
      this.#removeIdle(sandbox);
    });
    return sandbox;
  }

  /** Keeps a process for the next task, or replaces it. */
  #takeBack(sandbox: Sandbox): void {
    if (sandbox.isUsable) {
      this.#addIdle(sandbox);
      return;
    }
    sandbox.kill();
    // Starting the replacement now keeps its startup out of the next task's timeout.
    if (this.#idle.size === 0 && !this.#isClosed) this.#addIdle(this.#spawn());
  }

  #addIdle(sandbox: Sandbox): void {
    const expire = (): void => {
      if (this.#idle.size === 1) return;
      this.#removeIdle(sandbox);
      sandbox.kill();
    };
    this.#idle.set(sandbox, setTimeout(expire, IDLE_TIME).unref());
  }

  #removeIdle(sandbox: Sandbox): void {
    clearTimeout(this.#idle.get(sandbox));
    this.#idle.delete(sandbox);
  }
}
