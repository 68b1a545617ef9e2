// A nightly fan-out that invoices each customer of a shop, and then closes the ledger with the total. The total is right
// whichever process dies on the way. If an invoice fails, the ledger stays open and the batch raises an alert, until the
// dead letter is retried. SHOP_URL is the shop's API, whose PUT requests can be repeated.
//
// Run this file, and then `rowlock schedule trigger billing-typescript`.
import { Client, Permanent, task } from "@rowlock/sdk";

const queue = "billing-typescript";
const client = new Client();

/** Makes a request to the shop's API. A retry cannot help one that the shop has rejected. */
async function shop<T>(method: string, path: string): Promise<T> {
  const response = await fetch(`${process.env.SHOP_URL}${path}`, { method });
  if (response.status === 422) throw new Permanent(`the shop rejected ${path}`);
  if (!response.ok) throw new Error(`${path}: ${response.status}`);
  return (await response.json()) as T;
}

const invoice = task("invoice", { queue, uniqueMode: "return", uniqueFor: "336h" }, (customer: number, t) =>
  shop<number>("PUT", `/invoices/${t.batchId}/${customer}`),
);

// It fills its own batch. The keys keep a second attempt from adding a customer again.
const addInvoices = task("add_invoices", { queue }, async (_: undefined, t) => {
  const inBatch = t.batchId;
  for (let page = 1; ; page++) {
    const customers = await shop<number[]>("GET", `/customers/${page}`);
    if (customers.length === 0) return;
    await client.enqueueMany(customers.map((c) => invoice.of(c, { inBatch, unique: `${inBatch}/${c}` })));
  }
});

const closeLedger = task("close_ledger", { queue }, async (_: undefined, t) => {
  if (!t.callbackOf) throw new Permanent("this task is not the callback of a batch");
  const { id, completed } = await client.batches.get(t.callbackOf);
  let found = 0;
  let total = 0;
  for await (const { kind, result } of client.list({ batchId: id, states: ["completed"] })) {
    found++;
    if (kind === "invoice") total += Number(result);
  }
  if (found !== completed) throw new Permanent(`found ${found} of ${completed} results`);
  await shop("PUT", `/ledgers/${id}/${total}`);
});

const nightly = { name: "invoices", onSuccess: closeLedger.of() };
await client.schedules.putBatch(queue, "0 2 * * *", nightly, [addInvoices.of()], { zone: "Europe/Berlin" });
await client.work([addInvoices, invoice, closeLedger]);
client.close();
