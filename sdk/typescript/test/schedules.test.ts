import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { it } from "node:test";
import { type EnqueueMiddleware, Permanent, schedule, task } from "@rowlock/sdk";
import { serverForFile } from "./server.ts";

const warnings: string[] = [];
const logger = { info() {}, warn: (line: unknown) => warnings.push(String(line)) };
const { server, client } = await serverForFile({ config: { logger } });

it("logs what a change to a schedule or its queue leaves running", async () => {
  const logged = (text: string) => assert.match(warnings.splice(0).join("\n"), new RegExp(text));
  const report = task<string>("report", { queue: "q" });
  await client.schedules.put("s", "@yearly", report.of("wrong"));
  const run = (await client.schedules.trigger("s")) ?? "";
  const worker = { worker_id: "w", queues: [{ queue: "q" }] };
  const { session_id } = await client.call<{ session_id: string }>("POST", "/sessions", { worker });
  const { tasks } = await client.call<{ tasks: { token: string }[] }>("POST", `/sessions/${session_id}:lease`, {});
  await client.call("POST", `/tasks/${run}:fail`, { token: tasks[0]?.token, failure: { message: "boom" } });

  await client.schedules.sync([schedule("s", "@yearly", report.of("right"))]);
  logged(`task retry ${run} --payload`);
  await client.schedules.pause("s");
  logged(`task cancel ${run}`);
  await client.cancel(run);
  await client.queues.delete("q");
  logged("queue q: .* 1 schedule");
});

type Template = { fair_key: string; labels: object };
type Stored = { ended: string; task: Template; workflow: { tasks: Template[] }; batch: { tasks: Template[] } };

const stored = async (name: string) => (await client.call<{ schedule: Stored }>("GET", `/schedules/${name}`)).schedule;

const request = new AsyncLocalStorage<string>();
const byCustomer: EnqueueMiddleware = (t) => ({ ...t, options: { fairKey: String(t.payload), ...t.options } });
const byTenant: EnqueueMiddleware = (t) => {
  const tenant = request.getStore();
  if (!tenant) throw new Error("there is no request");
  return { ...t, options: { ...t.options, labels: { tenant } } };
};

it("runs the middleware outside the request, and leaves out one that throws there", async (t) => {
  const hooked = server.client({ logger, middleware: [byTenant, byCustomer] });
  t.after(() => hooked.close());
  const sync = task<string>("sync").of("acme");
  const tasks: Template[] = [];
  await request.run("ada", async () => {
    await hooked.schedules.put("hooked", "@yearly", sync);
    tasks.push((await stored("hooked")).task);
    await hooked.schedules.putWorkflow("hooked", "@yearly", { sync });
    tasks.push(...(await stored("hooked")).workflow.tasks);
    await hooked.schedules.putBatch("hooked", "@yearly", {}, [sync]);
    tasks.push(...(await stored("hooked")).batch.tasks);
  });
  assert.deepEqual(
    tasks.map((t) => [t.fair_key, t.labels]),
    Array(3).fill(["acme", {}]),
  );
  assert.match(warnings.splice(0).join("\n"), /middleware\[0\] is left out/);
});

for (const [name, labels] of Object.entries({ plain: undefined, labelled: { tenant: "ada" } })) {
  it(`restarts no ended schedule that was stored ${name}`, async (t) => {
    const hooked = server.client({ logger: null, middleware: [byTenant, byCustomer] });
    t.after(() => hooked.close());
    t.after(() => client.schedules.delete(name));
    const sync = task("sync", { queue: name }, (_: string) => {
      throw new Permanent("gone");
    });
    const options = { endAfterFailures: 1 };
    await client.schedules.put(name, "@every 1s", sync.of("a", labels && { labels, fairKey: "a" }), options);
    await client.work(sync, { maxTasks: 1, stopOn: [] });
    assert.equal((await stored(name)).ended, "max_failures");

    const put = (customer: string) =>
      request.run("ada", () => hooked.schedules.put(name, "@every 1s", sync.of(customer), options));
    assert.equal((await put("a")).ended, "max_failures");
    assert.ok(!(await put("b")).ended);
    assert.equal((await stored(name)).task.fair_key, "b");
  });
}
