// The sandboxed handlers of failure-handlers.test.ts.
import { failureHandler, Permanent, steps, task } from "@rowlock/sdk";

export const refundFailed = failureHandler("refund_failed", (day: Date, { failure }) => [day.getTime(), failure.error]);

export const refund = task("refund", { queue: "sandbox", onFailure: refundFailed }, (_: Date) => {
  throw new Permanent("declined");
});

export const cancel = task("cancel", { queue: "sandbox" }, async () => {
  await steps.spawn("refund", refund, new Date(5));
  await steps.wait("never");
});
