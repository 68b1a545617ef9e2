import { Permanent, RetryAfter, steps } from "@rowlock/sdk";

class CardError extends Error {}

function decline(): never {
  throw new CardError("declined");
}

/** Fails in the way that its payload names. */
export default function fail(how: string): Promise<void> {
  if (how === "permanent") throw new Permanent(new CardError("declined"));
  if (how === "text") throw new Permanent("declined");
  if (how === "retry") throw new RetryAfter(new CardError("declined"), 0);
  if (how === "string") throw "ENOENT: declined";
  if (how === "step") return steps.run("charge", decline);
  if (how === "listed") return steps.run("charge", decline, { final: [CardError] });
  decline();
}
