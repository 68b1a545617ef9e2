import { h, render } from "preact";
import { expect, test } from "vitest";
import { ambiguity, listProblem, optionalText } from "./draft";
import { NumberField } from "./field";

function problemOf(value: string): string {
  const root = document.createElement("div");
  render(h(NumberField, { label: "Hours", fractions: true, value, onInput() {} }), root);
  return root.querySelector("input")?.validationMessage ?? "no input";
}

test("a point that could separate thousands is refused", () => {
  expect(problemOf("1.000")).toBe("is ambiguous: write 1000, or 1.0000 for the fraction.");
  for (const text of ["12.500", " 999.999 ", "1.000.000"]) expect(problemOf(text), text).not.toBe("");
  for (const text of ["1000", "1.5", "0.125", "1.1250", "1000.125", optionalText(1.125)]) expect(problemOf(text), text).toBe("");
  expect(ambiguity("1.000 MB")).toContain("write 1000 MB");
});

test("a list of separators is not the empty list", () => {
  expect(["", "mail,", " , ", " "].map((text) => Boolean(listProblem(text)))).toEqual([false, false, true, true]);
});
