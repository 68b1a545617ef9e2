import assert from "node:assert/strict";
import { it } from "node:test";
import { RowlockError } from "@rowlock/sdk";
import { Server } from "./server.ts";

it("full memory is a typed error that isn't retried", { timeout: 180_000 }, async (t) => {
  const server = await Server.start("--memory-limit", "64MiB");
  t.after(() => server.stop());
  const client = server.client({ retryFor: "1h" });
  const labels = Object.fromEntries(Array.from({ length: 32 }, (_, i) => [`l${i}`, "x".repeat(250)]));
  const fill = async (): Promise<void> => {
    for (let i = 0; i < 100; i++) {
      await Promise.all(Array.from({ length: 25 }, () => client.enqueue("x", null, { labels })));
    }
  };
  await assert.rejects(fill, (e) => RowlockError.is(e, "no_memory") && e.retryAfter === 5000);
});
