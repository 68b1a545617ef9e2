// Tenants that take turns.
import assert from "node:assert/strict";
import { Client, task } from "@rowlock/sdk";

// #region fair
const exportMonth = task<{ month: string }>("export");
const rowlock = new Client();
const receipt = await rowlock.enqueue(exportMonth, { month: "2026-10" }, { fairKey: "acme" });
// #endregion
assert.equal((await rowlock.get(receipt.id)).fairKey, "acme");
