// The SDK's modules import each other in one direction, also for types.
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { it } from "node:test";

/** The imports that close a cycle, between types that refer to each other. Each imports only types, so it is absent at run time. */
const BACKWARD = [
  "steps/unmarked.ts > steps/flow.ts", // a flow owns its reopened failures
  "steps/store.ts > task.ts", // a task has a handler, whose steps spawn tasks
  "worker/executor.ts > client.ts", // a client creates workers, which call it
  "worker/session.ts > client.ts",
  "worker/worker.ts > client.ts",
  "worker/lease.ts > worker/session.ts", // a session holds its leases
];

const IMPORT = /^(?:import|export) (type )?(?:[^;"]*from )?"(\.[^"]*)\.js"/gm;

const imports = readdirSync("src", { recursive: true, encoding: "utf8" })
  .filter((from) => from.endsWith(".ts"))
  .flatMap((from) =>
    [...readFileSync(join("src", from), "utf8").matchAll(IMPORT)].map(([, type, path]) => {
      const to = join(dirname(from), `${path}.ts`);
      return { from, to, name: `${from} > ${to}`, onlyTypes: type !== undefined };
    }),
  );
const forward = imports.filter((i) => !(i.onlyTypes && BACKWARD.includes(i.name)));

/** Returns a chain of forward imports from one module to another, if there is one. */
function chain(from: string, to: string, seen = new Set<string>()): string | undefined {
  if (from === to) return to;
  if (seen.has(from)) return undefined;
  seen.add(from);
  for (const next of forward.filter((i) => i.from === from)) {
    const rest = chain(next.to, to, seen);
    if (rest) return `${from} > ${rest}`;
  }
  return undefined;
}

it("has no other import cycles", () => {
  for (const { from, to } of forward) {
    const back = chain(to, from);
    assert.equal(back, undefined, `${from} > ${back}: move the shared declaration to a module that imports neither`);
  }
});

it("lists only imports that close a cycle", () => {
  const closing = imports.filter((i) => chain(i.to, i.from)).map((i) => i.name);
  assert.deepEqual(
    BACKWARD.filter((name) => !closing.includes(name)),
    [],
  );
});
