// Examines what a handler has thrown. That can be any value: its causes may form a cycle, and its getters may throw.
import { isError, messageOf } from "../errors.js";
import { type Crashed, OUTCOME, type Permanent, type RetryAfter, type Snooze, VERDICT } from "./errors.js";

/** How many causes of an error are examined. */
const MAX_CAUSES = 20;
/** How many members of nested AggregateErrors are examined. */
const MAX_ERRORS = 100_000;
/** How many members of an AggregateError its text includes. */
const MAX_MEMBERS = 10;

/** The errors that affect an attempt, by the value of their `OUTCOME`. */
interface Effects {
  permanent: Permanent;
  retry: RetryAfter;
  snooze: Snooze;
  crashed: Crashed;
}

/** The properties that a thrown value may have. */
type Thrown = { cause?: unknown; errors?: unknown; [OUTCOME]?: string; [VERDICT]?: Error } | null | undefined;

/** Returns an error followed by its causes. */
export function chainOf(error: unknown): unknown[] {
  const chain = [error];
  try {
    while (chain.length < MAX_CAUSES) {
      const cause = (chain.at(-1) as Thrown)?.cause;
      if (cause === undefined || cause === null || chain.includes(cause)) break;
      chain.push(cause);
    }
    const verdicts = chain.flatMap((link) => (link as Thrown)?.[VERDICT] ?? []);
    chain.push(...verdicts);
  } catch {} // a getter threw
  return chain;
}

/** Returns an error, its causes, and the members of any AggregateError among them. */
export function causesOf(error: unknown): Set<unknown> {
  const causes = new Set(chainOf(error));
  try {
    // The loop also visits what it adds.
    for (const cause of causes) {
      if (causes.size > MAX_ERRORS) break;
      const members = (cause as Thrown)?.errors;
      if (!Array.isArray(members)) continue;
      for (const member of members.flatMap(chainOf)) causes.add(member);
    }
  } catch {} // a getter threw
  return causes;
}

/** Returns the first error of a chain that has an effect. */
export function findEffect<E extends keyof Effects>(chain: unknown[], effect: E): Effects[E] | undefined {
  return chain.find((link) => effectOf(link) === effect) as Effects[E] | undefined;
}

/** Reports whether an error is a `Permanent` or `RetryAfter`, which tell the worker what to do about their cause. */
export function isWrapper(error: unknown): boolean {
  const effect = effectOf(error);
  return effect === "permanent" || effect === "retry";
}

function effectOf(error: unknown): string | undefined {
  return (error as Thrown)?.[OUTCOME];
}

/** Returns the delay that an error asks for, if it or a cause is a `RetryAfter`, and none is a `Permanent`. */
export function retryDelayOf(error: unknown): number | undefined {
  const chain = chainOf(error);
  if (findEffect(chain, "permanent")) return undefined;
  return findEffect(chain, "retry")?.delay;
}

/** Reports whether an error is not deliberate: neither it nor one of its causes is a `Permanent` or `RetryAfter`. */
export function isUnexpected(error: unknown): boolean {
  return !chainOf(error).some(isWrapper);
}

/** Returns the messages of a chain on one line. It skips those that an outer error quotes. */
export function summaryOf(chain: unknown[]): string {
  const messages = chain.map((link) => textOf(link, "message"));
  return messages.reduce((summary, message) => (summary.includes(message) ? summary : `${summary}: ${message}`));
}

/** Returns the stacks of an error and its causes. Other properties are omitted, because they often contain credentials. */
export function traceOf(error: unknown): string {
  const stacks = chainOf(error).map((link) => textOf(link, "stack"));
  return stacks.join("\nCaused by: ");
}

/** Like `messageOf`, but it includes the members of an AggregateError, and tolerates properties that throw. */
export function textOf(error: unknown, property: "message" | "stack"): string {
  try {
    if (!isError(error)) return messageOf(error);

    const own = String(error[property] || error.message || "");
    const members = membersOf(error).map((member) => (isError(member) && member[property]) || messageOf(member));
    if (property === "stack") return [own || error.name, ...members].join("\nIncluding: ");

    const unquoted = members.filter((text) => !own.includes(text)).join("; ");
    if (own && unquoted) return `${own}: ${unquoted}`;
    return own || unquoted || error.name;
  } catch {
    return "an unprintable error";
  }
}

/** Returns the first members of an AggregateError with their causes, including those of nested ones. */
function membersOf(error: Error): unknown[] {
  const { errors, name, message } = error as AggregateError;
  const isAggregate = error instanceof AggregateError || name === "AggregateError" || !message;
  if (!isAggregate || !Array.isArray(errors)) return [];

  // A copy has the members without the error's own causes.
  const [_copy, ...members] = causesOf({ errors });
  return members.filter((member) => member !== error).slice(0, MAX_MEMBERS);
}
