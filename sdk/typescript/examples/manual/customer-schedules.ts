// The functions of an admin page that keeps a schedule for each customer.
import assert from "node:assert/strict";
import { Client, RowlockError, task } from "@rowlock/sdk";

// #region page
type Digest = { customer: number; to: string };
type Form = { cron: string; zone: string; to: string; etag: string };

const digest = task<Digest>("digest", { queue: "mail" });
const { schedules } = new Client();

async function signUp(customer: number, to: string): Promise<void> {
  await schedules.put(`customer-${customer}.digest`, "0 8 * * mon", digest.of({ customer, to }), { etag: "none" });
}

async function show(customer: number): Promise<Form> {
  const found = await schedules.get(`customer-${customer}.digest`);
  const payload = found.task?.payload as Digest;
  return { cron: found.spec.expression, zone: found.spec.timeZone ?? "", to: payload.to, etag: found.etag };
}

async function save(customer: number, { cron, zone, to, etag }: Form): Promise<string> {
  try {
    const changes = { expression: cron, zone, task: digest.of({ customer, to }) };
    await schedules.update(`customer-${customer}.digest`, changes, { etag });
    return "Saved.";
  } catch (error) {
    if (!RowlockError.is(error, "changed_meanwhile")) throw error;
    return "Someone else has changed this schedule. Reload the page.";
  }
}

async function closeAccount(customer: number): Promise<void> {
  for await (const { name } of schedules.list(`customer-${customer}.`)) await schedules.delete(name);
}
// #endregion

await signUp(4, "ada@example.com");
await signUp(42, "bob@example.com");
const opened = await show(42);
const edited = { ...opened, cron: "0 9 * * fri", zone: "Europe/Berlin", to: "eve@example.com" };
assert.equal(await save(42, edited), "Saved.");
assert.match(await save(42, { ...opened, to: "late@example.com" }), /^Someone else/);
assert.deepEqual({ ...(await show(42)), etag: opened.etag }, edited);

await closeAccount(4);
assert.deepEqual(await Array.fromAsync(schedules.list(), (s) => s.name), ["customer-42.digest"]);
