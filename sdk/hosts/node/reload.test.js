// Follows the manual's section on Next.js.
import assert from "node:assert/strict";
import { cpSync, mkdirSync, mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { it } from "node:test";
import { run, start, startRowlock, until, within } from "./support.js";

const env = { ROWLOCK_URL: await startRowlock() };
const [section] = /^### Next\.js$.*?^### /ms.exec(readFileSync(process.env.SDK_MANUAL, "utf8"));
const [worker, instrumentation, command] = [...section.matchAll(/^```\w+\n(.*?)\n```$/gms)].map((m) => m[1]);
const next = [process.execPath, "node_modules/next/dist/bin/next"];

const jobs = (greeting) => `
  import { Client, task } from "@rowlock/sdk";
  export const client = new Client();
  export const greet = task("greet", () => "${greeting}");
  export const createWorker = () => client.worker(greet);`;
const route = `
  import { client, greet } from "../jobs";
  export const POST = async () => new Response(await client.result(await client.enqueue(greet)));`;

// The files are JavaScript, because Next.js would otherwise install TypeScript.
const dir = mkdtempSync(resolve("apps/reload-"));
const write = (name, text) => writeFileSync(join(dir, `${name}.js`), text);
mkdirSync(join(dir, "app"));
cpSync("apps/next/next.config.js", join(dir, "next.config.js"));
for (const file of Object.entries({ worker, instrumentation, jobs: jobs("first"), "app/route": route })) write(...file);

async function serve(mode) {
  const app = start([...next, mode, dir, "--hostname", "127.0.0.1", "--port", "0"], env);
  const [, origin] = await until(app, () => /Local: +(http:[/\d.:]+)/.exec(app.output));
  return { app, greet: async () => (await within(app, fetch(origin, { method: "POST" }))).text() };
}

it("runs an edited handler in development, and needs no second process in production", {
  timeout: 480_000,
}, async () => {
  const { app, greet } = await serve("dev");
  const watcher = start(command.replace(".ts", ".js").split(" "), env, dir);
  assert.equal(await greet(), "first", app.output);
  write("jobs", jobs("second"));
  await until(watcher, () => watcher.output.match(/is serving/g)?.length >= 2);
  assert.equal(await greet(), "second", app.output);
  assert.doesNotMatch(app.output, /is serving/);
  for (const program of [app, watcher]) program.signal("SIGKILL");
  await Promise.all([app.ended, watcher.ended]);

  await run([...next, "build", dir]);
  assert.equal(await (await serve("start")).greet(), "second");
});
