// A refund that waits for approval. The approval may come early or twice.
import { Client, SignalTimeout, steps, task } from "@rowlock/sdk";

const refund = task("refund", { queue: "refunds" }, async ({ order }: { order: number }) => {
  await steps.run("ask", () => console.error(`ask about order ${order}`));
  try {
    // While it waits, the task occupies no worker.
    const { by } = await steps.wait<{ by: string }>("approval", "3d");
    await steps.sleep("grace period", "1s");
    await steps.run("pay", (idempotencyKey) => console.error(`pay ${idempotencyKey}`));
    return `approved by ${by}`;
  } catch (e) {
    if (e instanceof SignalTimeout) return "expired";
    throw e;
  }
});

const rowlock = new Client();
// With request IDs, a restart of this program repeats none of these calls.
const receipt = await rowlock.enqueue(refund, { order: 7 }, { requestId: "refund-7" });
for (const by of ["ada", "bob"]) {
  const { duplicate } = await rowlock.signal(receipt, "approval", { by }, { requestId: `refund-7-${by}` });
  console.log(by, duplicate ? "was second" : "was first");
}
const working = rowlock.work(refund);
console.log(await rowlock.result(receipt));
rowlock.close();
await working;
// Output:
// ada was first
// bob was second
// approved by ada
