import { expect, test } from "vitest";
import { decodeExactly, encode } from "./format";
import { editedPayload, payloadText } from "./payload-text";
import { generatedJSON, seeded } from "./testing";
import { keepLineEnds, withLF } from "./ui/text-change";

/** Edits a payload as a textarea does, with one input event for each change. */
function edit(payload: string, ...changes: ((shown: string) => string)[]) {
  const stored = encode(payload);
  const text = changes.reduce((now, change) => keepLineEnds(now, change(withLF(now))), payloadText(stored));
  return decodeExactly(editedPayload(stored, text));
}

const fix = (text: string) => text.replace("BAD", "GOOD").replace("4711", "9007199254740995");

test("editing one value of any JSON leaves every other byte alone", () => {
  const random = seeded(7);
  for (let i = 0; i < 1000; i++) {
    const payload = (random(10) ? "" : "\ufeff") + generatedJSON(random);
    expect(edit(payload)).toBe(payload);
    expect(edit(payload, fix)).toBe(fix(payload));
  }
});

test("any edit of a text is saved as it is shown, and a changed word changes no line end", () => {
  const random = seeded(8);
  const parts = ["a", "🎉", "\n", "\r\n", "\r"];
  const text = () => Array.from({ length: random(8) }, () => parts[random(parts.length)]).join("");
  for (let i = 0; i < 1000; i++) {
    const payload = `${text()}BAD${text()}4711${text()}.`;
    expect(edit(payload, fix)).toBe(fix(payload));
    const characters = [...withLF(payload)];
    characters.splice(random(characters.length), random(4), withLF(text()));
    const typed = characters.join("");
    expect(withLF(edit(payload, () => typed) ?? "")).toBe(typed);
  }
});

test("a new line ends like the others", () => {
  expect(
    edit(
      "a\r\nb",
      (shown) => `x\n${shown}`,
      (shown) => `${shown}\nc`,
    ),
  ).toBe("x\r\na\r\nb\r\nc");
});

test("JSON on one line is edited with indentation, and saved without", () => {
  expect(payloadText(encode('{"a":[1]}'))).toBe('{\n  "a": [\n    1\n  ]\n}');
  expect(edit('{"a": 1}', (shown) => shown.replace("1", '1,\n  "b":2'))).toBe('{"a": 1, "b": 2}');
});

test("a binary payload stays unless text is entered", () => {
  expect([editedPayload("/w==", payloadText("/w==")), editedPayload("/w==", "a")]).toEqual(["/w==", encode("a")]);
});
