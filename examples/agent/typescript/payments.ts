// A client of the stand-in's payment service. Replace it with your own.
import { Permanent, RetryAfter, steps } from "@rowlock/sdk";

const REFUNDS = `http://127.0.0.1:${Number(process.env.STAND_IN_PORT ?? 8001)}/refunds`;

/** Refunds an order. The model chooses it, so the service must check that it is the user's. */
export async function refundOrder(user: string, order: number): Promise<string> {
  const response = await fetch(REFUNDS, {
    method: "POST",
    headers: { "Idempotency-Key": `refund/${user}/${order}` },
    body: JSON.stringify({ user, order }),
    signal: steps.abortSignal(),
  });
  await response.body?.cancel();
  if (response.status === 429) throw retryAfter(response.headers.get("Retry-After"));
  if (response.status === 402) throw new Permanent("the refund was declined");
  if (!response.ok) throw new Error(`the payment service responded with ${response.status}`);
  return `Refunded order ${order}.`;
}

/** Returns the error for a 429 response. Unlike a Snooze, it stays inside its step, where no framework can catch it. */
function retryAfter(header: string | null): RetryAfter {
  return new RetryAfter("too many requests", /^\d+$/.test(header ?? "") ? Number(header) * 1000 : "10s");
}
