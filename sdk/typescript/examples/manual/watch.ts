// The examples of docs/guides/watch.md.
import assert from "node:assert/strict";
import { Client } from "@rowlock/sdk";

const producer = new Client();

/** Keeps making dead letters, because the watch sees only those after its start. */
async function expireTasks(): Promise<void> {
  for (;;) await producer.wait(await producer.enqueue("send_email", {}, { queue: "mail", ttl: 50 }));
}

/** Ends the example at its first event. */
function alert(_id: string, reason?: string): void {
  assert.equal(reason, "expired");
  process.exit(0);
}

void expireTasks();
// #region watch
const client = new Client();
for await (const event of client.watch({ queue: "mail", states: ["dead_letter"] })) {
  alert(event.taskId, event.reason);
}
// #endregion
assert.fail("the watch ended without an event");
