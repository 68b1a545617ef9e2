import { kindsOf } from "../aliases.js";
import type { AnyHandledTask } from "../task.js";

/**
 * Decides which handler runs a task. A handler runs its own kind and its aliases.
 *
 * A failure handler is *implied* if a listed task names it, it has no queue of its own, and its kind is not listed. Implied
 * handlers may share a kind.
 */
export class Handlers {
  /** The listed tasks, and the first implied handler of each kind. `settingsOf` validates them. */
  readonly served: AnyHandledTask[] = [];
  readonly #byKind = new Map<string, AnyHandledTask>();
  /** The handlers of implied kinds, by the kind of the task that names them. */
  readonly #byFailedKind = new Map<string, AnyHandledTask>();

  constructor(listed: readonly AnyHandledTask[]) {
    for (const type of listed) this.#serve(type);

    const implied = new Set<string>();
    for (const handler of listed.map(namedBy)) {
      if (!handler || handler.options?.queue || this.#byKind.has(handler.kind)) continue;
      this.#serve(handler);
      implied.add(handler.kind);
    }

    for (const [kind, type] of this.#byKind) {
      const handler = namedBy(type);
      if (handler && implied.has(handler.kind)) this.#byFailedKind.set(kind, handler);
    }
  }

  /** Everything that `choose` can return. */
  get all(): Set<AnyHandledTask> {
    return new Set([...this.served, ...this.#byFailedKind.values()]);
  }

  /** Returns the handler of a task. An implied handler yields to the one of its kind that the failed task names. */
  choose(kind: string, failure: { kind?: string } | null | undefined): AnyHandledTask | undefined {
    if (!failure) return this.#byKind.get(kind) ?? this.#byKind.get("");

    const own = this.#byFailedKind.get(failure.kind ?? "");
    return own && kindsOf(own).includes(kind) ? own : this.#byKind.get(kind);
  }

  /** Adds a type. The first one of a kind runs it. */
  #serve(type: AnyHandledTask): void {
    this.served.push(type);
    if (!type) return; // `settingsOf` reports it
    for (const kind of kindsOf(type)) this.#byKind.getOrInsert(kind, type);
  }
}

/** Returns the failure handler in a task's definition. */
function namedBy(type: AnyHandledTask): AnyHandledTask | undefined {
  const named = type?.options?.onFailure as Partial<AnyHandledTask> | undefined;
  return named?.handlesFailures ? (named as AnyHandledTask) : undefined;
}
