// Every name that the manual of the last release shows still exists. ROWLOCK_TEST_RELEASE=1 rewrites the list.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { it } from "node:test";

const RELEASED = "test/released-names.txt";
const DECLARATION =
  /^export (?:declare )?(?:abstract )?(?:class|interface|type|function|const) (\w+).*\n((?: .*\n)*)/gm;
const MEMBER = /^ {4}(?:static |readonly |get )*(\w+)\??[(<:]/gm;
const REEXPORT = /^export (?:type )?\{(.*)\} from "(.*)\.js"/gm;
const CODE = /```[^`]*(?:`(?!``)[^`]*)*```|`[^`\n]+`/g;
const OTHER_LANGUAGE = /^```(?!(ts|typescript|js)\n)/;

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

/** Returns the names whose last part is a word in the manual's code. */
function documented(names: Set<string>): string[] {
  const pages = ["README.md", "../../docs/*.md", ":!../../docs/adr"];
  const files = execFileSync("git", ["ls-files", ...pages], { encoding: "utf8" })
    .trim()
    .split("\n");
  const code = files.flatMap((file) => readFileSync(file, "utf8").match(CODE) ?? []);
  const words = new Set(code.filter((text) => !OTHER_LANGUAGE.test(text)).flatMap((text) => text.split(/\W+/)));
  return [...names].filter((name) => words.has(name.split(/[ .]/).at(-1) ?? ""));
}

it("exports every released name", () => {
  const testing = [...exportsOf("dist/esm/testing/index")].map((name) => `testing ${name}`);
  const current = new Set([...exportsOf("dist/esm/index"), ...testing]);
  if (process.env.ROWLOCK_TEST_RELEASE) writeFileSync(RELEASED, `${documented(current).sort().join("\n")}\n`);
  const released = readFileSync(RELEASED, "utf8").trim().split("\n");
  assert.ok(released.includes("Client.enqueue"));
  const missing = released.filter((name) => !current.has(name));
  assert.deepEqual(missing, []);
});
