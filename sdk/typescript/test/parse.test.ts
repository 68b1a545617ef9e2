// The parser of payloads and results, against the runtime's own access to the source text.
import assert from "node:assert/strict";
import { it } from "node:test";
import * as fc from "fast-check";

const { parseJson } = await import(new URL("../dist/esm/values/parse.js", import.meta.url).href); // not exported

function slowParse(text: string): unknown {
  return JSON.parse(text, (_key, value, { source = "" }) => {
    const isRounded = typeof value === "number" && !Number.isSafeInteger(value) && /^-?\d+$/.test(source);
    return isRounded ? BigInt(source) : value;
  });
}

const digits = fc.oneof(fc.bigInt(2n ** 53n - 2n, 2n ** 53n + 2n), fc.bigInt(0n, 10n ** 30n)).map(String);
const number = fc
  .tuple(fc.constantFrom("", "-"), digits, fc.constantFrom("", "", ".", "e", "E+", "e-"), digits)
  .map(([sign, whole, separator, rest]) => sign + whole + (separator && separator + rest));
const string = fc
  .array(fc.oneof(number, fc.constantFrom('\\"', "\\\\", "\\u0031", ":", ",", " ", "__proto__", "0")), { maxLength: 3 })
  .map((parts) => `"${parts.join("")}"`);
const { json } = fc.letrec<{ json: string; field: string }>((tie) => ({
  field: fc.tuple(string, tie("json")).map(([key, value]) => `${key}: ${value}`),
  json: fc.oneof(
    { maxDepth: 3 },
    fc.oneof(number, string, fc.constantFrom("null", "true", "-0")),
    fc.array(tie("json"), { maxLength: 4 }).map((items) => `[${items.join(",\n")}]`),
    fc.array(tie("field"), { maxLength: 4 }).map((fields) => `{${fields.join()}}`),
  ),
}));

it("keeps large integers, and changes no other digits", async () => {
  const agrees = fc.property(json, (text) => assert.deepEqual(parseJson(text), slowParse(text)));
  await fc.assert(agrees, { seed: 1, numRuns: 2000 });
});

it("refuses text that only quotes would make JSON", () => {
  assert.throws(() => parseJson("{12345678901234567890: 1}"), SyntaxError);
  assert.throws(() => parseJson("012345678901234567890"), SyntaxError);
});
