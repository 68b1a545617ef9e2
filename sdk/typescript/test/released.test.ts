// Every export of the released SDKs still exists, with its members. ROWLOCK_TEST_RELEASE=1 adds the current ones to the list.
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { it } from "node:test";

const RELEASED = "test/released-names.txt";
const DECLARATION =
  /^export (?:declare )?(?:abstract )?(?:class|interface|type|function|const) (\w+).*\n((?: .*\n)*)/gm;
const MEMBER = /^ {4}(?:static |readonly |get )*(\w+)\??[(<:]/gm;
const REEXPORT = /^export (?:type )?\{(.*)\} from "(.*)\.js"/gm;

// Reads a declaration file in the layout that tsc emits.
function* exportsOf(file: string): Generator<string> {
  const text = readFileSync(`${file}.d.ts`, "utf8");
  for (const [, name = "", body = ""] of text.matchAll(DECLARATION)) {
    yield name;
    for (const [, member] of body.matchAll(MEMBER)) yield `${name}.${member}`;
  }
  for (const [, list = "", from = ""] of text.matchAll(REEXPORT)) {
    const names = list.split(",").map((name) => name.replace("type ", "").trim());
    yield* names.filter(Boolean);
    for (const name of exportsOf(join(dirname(file), from))) {
      if (names.some((parent) => name.startsWith(`${parent}.`))) yield name;
    }
  }
}

it("exports every released name", () => {
  const testing = [...exportsOf("dist/esm/testing/index")].map((name) => `testing ${name}`);
  const current = new Set([...exportsOf("dist/esm/index"), ...testing]);
  const released = readFileSync(RELEASED, "utf8").trim().split("\n");
  const all = [...new Set([...released, ...current])].sort();
  if (process.env.ROWLOCK_TEST_RELEASE) writeFileSync(RELEASED, `${all.join("\n")}\n`);
  assert.ok(released.includes("Client.enqueue"));
  const missing = released.filter((name) => !current.has(name));
  assert.deepEqual(missing, []);
});
