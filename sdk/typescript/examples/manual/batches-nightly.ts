// A scheduled batch whose one task adds a keyed member for each customer.
import assert from "node:assert/strict";
import { Client, task } from "@rowlock/sdk";

const customers = () => [1, 2, 3];

// #region nightly
const client = new Client();
const invoice = task("invoice", { uniqueMode: "return", uniqueFor: "336h" }, (_customer: number) => 100);
const closeLedger = task("close_ledger", () => console.log("every customer has an invoice"));

const addInvoices = task("add_invoices", async (_: undefined, t) => {
  const inBatch = t.batchId;
  await client.enqueueMany(customers().map((c) => invoice.of(c, { inBatch, unique: `${inBatch}/${c}` })));
  // #endregion
  if (t.attempt === 1) throw new Error("the database closed the connection");
  // #region nightly
});

const nightly = { name: "invoices", onSuccess: closeLedger.of() };
await client.schedules.putBatch("billing", "0 2 * * *", nightly, [addInvoices.of()]);
// #endregion
await client.schedules.trigger("billing");
await client.work([addInvoices, invoice, closeLedger], { maxTasks: 6 });
const { value: run } = await client.batches.list().next();
assert.deepEqual([run?.outcome, run?.completed], ["succeeded", 4]);
