import { expect, test } from "vitest";
import { nameText, readName } from "./name";
import { seeded } from "./testing";

test("space around a name counts only in double quotes", () => {
  const typed = ["acme ", "\u200b a b\u00a0\n", ' "acme " ', '"acme"', '"a', "7"];
  expect(typed.map(readName)).toEqual(["acme", "a b", "acme ", '"acme"', '"a', "7"]);
});

test("every name can be typed", () => {
  const random = seeded(3);
  const parts = [" ", '"', "\\", "\n", "\u00a0", "\ufeff", "a", "é", '" "'];
  for (let i = 0; i < 2000; i++) {
    const name = Array.from({ length: random(6) }, () => parts[random(parts.length)]).join("");
    expect(readName(` ${nameText(name)}\t`)).toBe(name);
  }
});
